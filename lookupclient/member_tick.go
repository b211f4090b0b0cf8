package lookupclient

import (
	"errors"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/raftnode/lease"
)

// This file has the timed work of a member's loop.

// tick enforces the kinds' limits, reconnects if necessary, sends keepalives, and resends
// unacknowledged reports.
func (l *memberLoop) tick() {
	l.table.checkStopWaits()
	for _, k := range l.table.kinds {
		l.table.passivate(k)
		l.table.releaseUnused(k)
		k.pool.CheckStall()
		l.reportStarts(k)
	}
	l.sendDeclarations()
	if l.stream == nil {
		l.connect()
		return
	}
	now, requestedAt := l.m.config.Now(), time.Duration(l.keepalives.Asked())
	switch {
	case !l.keepalives.Outstanding() && now >= requestedAt+l.ttl/4:
		nonce, _ := l.keepalives.Ask(lease.Instant(now)) // record the time before sending
		l.stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Keepalive{Keepalive: &apiv1.Keepalive{Nonce: nonce, Load: l.load.take()}}})
	case l.keepalives.Outstanding() && now >= requestedAt+l.ttl/2:
		// This server is probably unable to confirm its leadership. Another one may be the leader
		// now.
		l.onStreamDown(errors.New("keepalive timed out"))
		return
	}
	l.load.start(l.m)
	l.table.reports.RequeueIfSentBy(now - leaderdial.ResendInterval)
	if len(l.unverified) > 0 && l.stream.Due("acting", now) {
		l.sendOwnershipQuery(l.unverified[0])
		l.unverified = l.unverified[1:]
	}
}
