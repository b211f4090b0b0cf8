package failover

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// Handover makes a leader resign if its disk is much slower than those of a majority. Such a leader
// would keep its followers indefinitely, because its heartbeats do not wait for the disk.
type Handover struct {
	config Config
	writes *WriteTimer
	write  func() error
	// successor is the server that took over, until this server's disk is seen to have recovered.
	successor atomic.Pointer[string]
}

// NewHandover returns a Handover. writes measures this server's log, and write syncs its disk.
func NewHandover(c Config, writes *WriteTimer, write func() error) *Handover {
	return &Handover{config: c, writes: writes, write: write}
}

// Run monitors the disk of the leader of term until ctx ends or resign succeeds. resign must make
// the given follower a candidate.
func (h *Handover) Run(ctx context.Context, term uint64, resign func(successor string) error) {
	c := &h.config
	h.successor.Store(nil)
	var probes sync.WaitGroup
	defer probes.Wait()
	for wait := c.Election / 4; ctxtime.Wait(ctx, wait); {
		wait = c.Election / 4
		if h.writes.SlowFor(time.Now()) < c.Election {
			h.awaitWrite(ctx)
			continue
		}
		begin := time.Now()
		if h.try(ctx, term, &probes, resign) {
			return
		}
		// Probes add load to disks that may all be slow, so they run at most a third of the time.
		probes.Wait()
		wait = 2 * max(c.Election, time.Since(begin))
	}
}

// awaitWrite waits until a write is in progress or has begun since the last call, or until ctx ends.
func (h *Handover) awaitWrite(ctx context.Context) {
	if h.writes.IsWriting() {
		return
	}
	select {
	case <-h.writes.begins:
	case <-ctx.Done():
	}
}

// try compares the disks once, and reports whether this server has resigned.
func (h *Handover) try(ctx context.Context, term uint64, probes *sync.WaitGroup, resign func(string) error) bool {
	c := &h.config
	own, _ := h.writes.Latest(time.Now())
	own = own.Round(time.Millisecond)
	var faster []string
	var took time.Duration
	if voters := c.Voters(); len(voters) > majority(len(voters)) {
		race := diskRace{
			probe:     h.probe,
			leader:    c.Server,
			followers: without(voters, c.Server),
			least:     c.Election,
			tasks:     probes,
		}
		faster, took = race.run(ctx)
	}
	logs := c.opinions(ctx, faster, term)
	if ctx.Err() != nil {
		return false
	}
	if len(logs) == 0 {
		c.Logger.Warn("log writes are slow; staying leader, because no majority has much faster disks")
		return false
	}
	successor := bestLog(logs)
	if err := resign(successor); err != nil {
		c.Logger.Warn("log writes are slow, but handing over leadership failed", "write", own, "to", successor, "error", err)
		return false
	}
	h.successor.Store(&successor)
	c.Logger.Warn("handed over leadership, because this server's disk is much slower than the followers'",
		"to", successor, "write", own, "followers_write", (took / probeWrites).Round(10*time.Microsecond))
	return true
}

func (h *Handover) probe(ctx context.Context, server string) error {
	if server == h.config.Server {
		return ProbeDisk(ctx, h.write)
	}
	return h.config.Peers.ProbeDisk(ctx, server)
}

// Problem returns a sentence for the cluster's status if this server has resigned and its disk is
// still slow, and otherwise "".
func (h *Handover) Problem() string {
	successor := h.successor.Load()
	if successor == nil {
		return ""
	}
	took, slow := h.writes.Latest(time.Now())
	if !slow {
		h.successor.CompareAndSwap(successor, nil)
		return ""
	}
	return fmt.Sprintf("%s handed leadership to %s because its disk is slow: a log write takes %v",
		h.config.Server, *successor, took.Round(time.Millisecond))
}
