package lookupclient

import (
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/raftnode/lease"
)

// This file has the timed work of a member's loop. A member with an incarnation has no ticker of its
// own. The client's leasePoller reads the clock anyway, and wakes the loop only if work is due.

// tick enforces the kinds' limits, reconnects if necessary, sends keepalives, and resends
// unacknowledged reports. nextTick must cover everything that it does.
func (l *memberLoop) tick() {
	if l.incarnation != nil {
		l.incarnation.alarm.clear()
	}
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
	if l.table.reports.overdue(now) {
		l.table.reports.requeue()
	}
	if len(l.unverified) > 0 && l.stream.Due("acting", now) {
		l.sendOwnershipQuery(l.unverified[0])
		l.unverified = l.unverified[1:]
	}
}

// scheduleTick sets the incarnation's alarm for the next tick, and returns the alarm's channel.
func (l *memberLoop) scheduleTick() <-chan time.Time {
	a := l.incarnation.alarm
	if at := time.Duration(a.at.Load()); at != everyTick {
		a.at.Store(int64(min(at, l.nextTick())))
	}
	return a.c
}

// nextTick returns when the loop next has timed work, by the member's clock.
func (l *memberLoop) nextTick() time.Duration {
	if l.stream == nil || l.lingering != nil || l.leaving != nil || len(l.declarations) > 0 || len(l.unverified) > 0 ||
		l.m.config.Load != nil && !l.load.started || l.table.needsTicks() {
		return everyTick
	}
	at := time.Duration(l.keepalives.Asked()) + l.ttl/4
	if l.keepalives.Outstanding() {
		at = time.Duration(l.keepalives.Asked()) + l.ttl/2
	}
	if sent := l.table.reports.sent; len(sent) > 0 {
		at = min(at, sent[0].sentAt+leaderdial.ResendInterval)
	}
	return at
}

// needsTicks reports whether the table has calls or limits that each tick must check.
func (t *activationTable) needsTicks() bool {
	if t.calls > 0 || len(t.stopWaits) > 0 {
		return true
	}
	for _, k := range t.kinds {
		if k.IdleTimeout != 0 || k.MaxResident != 0 || len(k.stops.scheduled) > 0 || len(k.stops.reserved) > 0 {
			return true
		}
	}
	return false
}

// everyTick is a time that has always passed.
const everyTick = time.Duration(math.MinInt64)

// alarm wakes a member's loop at a time of the lease clock, which a timer cannot follow through a
// suspend. The loop sets it, and the leasePoller checks it.
type alarm struct {
	at atomic.Int64
	c  chan time.Time // like a ticker's, but its values are zero
}

func newAlarm() *alarm {
	a := &alarm{c: make(chan time.Time, 1)}
	a.clear()
	return a
}

func (a *alarm) clear() { a.at.Store(math.MaxInt64) }

// check wakes the loop if the alarm's time has come.
func (a *alarm) check(now time.Duration) {
	if now >= time.Duration(a.at.Load()) {
		select {
		case a.c <- time.Time{}:
		default:
		}
	}
}
