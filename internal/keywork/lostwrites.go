package keywork

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file reports that a database has lost writes which it had confirmed, as in a failover to a replica that was
// behind.

const (
	// gatherTime is how long the first report of a burst waits for the others.
	gatherTime = 250 * time.Millisecond
	// namedKeysMax limits the identities that one line of the log names.
	namedKeysMax = 1000
	// announceRetryDelay is the backoff after the cluster has not taken a report.
	announceRetryDelay = 5 * time.Second
)

// lostWrites has the reports that the host has yet to log.
type lostWrites struct {
	mu        sync.Mutex
	kinds     map[string]*lostKeys // nil if no flush is scheduled
	flushedAt time.Time
}

type lostKeys struct {
	named   map[string]bool
	unnamed int // beyond namedKeysMax
}

// ReportLostWrites reports that the database has lost confirmed writes of some keys of a kind. keys is empty if the
// caller cannot name any. The host logs an error with the identities, makes the cluster warn of the loss, and sweeps all
// its kinds, which may share that database. It does so at most once in ten seconds, for all calls since the last time.
//
// ReportLostWrites does not block, and does not retain keys.
func (h *Host) ReportLostWrites(kind string, keys []string) {
	l := &h.lost
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.kinds == nil {
		l.kinds = map[string]*lostKeys{}
		time.AfterFunc(max(gatherTime, time.Until(l.flushedAt.Add(warnInterval))), h.flushLostWrites)
	}
	lost := l.kinds[kind]
	if lost == nil {
		lost = &lostKeys{named: map[string]bool{}}
		l.kinds[kind] = lost
	}
	for _, key := range keys {
		if len(lost.named) < namedKeysMax {
			lost.named[key] = true
		} else if !lost.named[key] {
			lost.unnamed++
		}
	}
}

// flushLostWrites acts on the reports that have gathered.
func (h *Host) flushLostWrites() {
	l := &h.lost
	l.mu.Lock()
	kinds := l.kinds
	if kinds == nil {
		l.mu.Unlock()
		return
	}
	l.kinds, l.flushedAt = nil, time.Now()
	l.mu.Unlock()

	for kind, signals := range h.signals {
		signals.wentBack.raise()
		if kinds[kind] != nil {
			signals.lostWrites.raise()
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		var identities []string
		for _, key := range slices.Sorted(maps.Keys(kinds[kind].named)) {
			identities = append(identities, placement.Identity{Kind: kind, Key: key}.String())
		}
		h.config.Log().Error("the database has lost confirmed writes; the identities continue from what it still has",
			"kind", kind, "count", len(identities)+kinds[kind].unnamed, "identities", identities)
	}
}

// announceLostWrites passes each loss of a kind on to the cluster, until ctx is done.
func (h *Host) announceLostWrites(ctx context.Context, kind string) {
	lost := h.signals[kind].lostWrites
	for lost.wait(ctx) {
		_, err := h.member.ReportTable(ctx, &apiv1.ReportKindTableRequest{Kind: kind, LostWrites: true})
		if err != nil && !errors.Is(err, ErrNoRecords) && ctxtime.Wait(ctx, announceRetryDelay) {
			lost.raise()
		}
	}
}
