package failover

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/raftnode/internal/rafttransport"
)

// retransmitAllowance is how much longer than an election timeout a commit may take. It covers two
// retransmissions by TCP.
const retransmitAllowance = time.Second

// Watchdog makes a leader step down if its heartbeats arrive but its entries do not, as on a link
// that drops large packets. Such a leader renews no lease, and Raft would never replace it.
type Watchdog struct {
	config  Config
	writes  *WriteTimer
	firedAt atomic.Pointer[time.Time]
}

// NewWatchdog returns a Watchdog. writes measures this server's log.
func NewWatchdog(c Config, writes *WriteTimer) *Watchdog { return &Watchdog{config: c, writes: writes} }

// Run monitors this server's commits until ctx ends. It does not depend on a tenure, because a
// leader may fail to commit even its Start entry.
func (w *Watchdog) Run(ctx context.Context) {
	c := &w.config
	interval := c.Election / 5
	var last rafttransport.Commit
	// stalled grows by one interval for each check, so a pause of this process does not count.
	var stalled time.Duration
	for ctxtime.Wait(ctx, interval) {
		commit, pending := c.Transport.LastCommit()
		if !pending || commit != last || !w.isReplaceable() {
			last, stalled = commit, 0
			continue
		}
		if w.writes.IsWriting() { // Handover judges the disk
			continue
		}
		stalled += interval
		if stalled >= c.Election+retransmitAllowance {
			c.Logger.Warn("stepping down: heartbeats reach the followers, but entries do not; check the network's MTU", "term", commit.Term, "for", stalled)
			w.firedAt.Store(new(time.Now()))
			c.Transport.StepDown(commit.Term)
		}
	}
}

// isReplaceable reports whether the followers that accept heartbeats are a majority by themselves.
func (w *Watchdog) isReplaceable() bool {
	voters := w.config.Voters()
	ready := slices.DeleteFunc(without(voters, w.config.Server), w.config.Transport.HeartbeatsFail)
	return len(ready) >= majority(len(voters))
}

// FiredWithin reports whether the watchdog has made this server step down in the past d.
func (w *Watchdog) FiredWithin(d time.Duration) bool {
	at := w.firedAt.Load()
	return at != nil && time.Since(*at) < d
}
