package failover

import (
	"sync"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// StallMeter is the leader's side of its followers' check. It has no timer, and measures only when a
// follower calls. It does not depend on a tenure, because a leader may fail to commit even its Start
// entry. It is safe for concurrent use.
type StallMeter struct {
	config Config
	writes *WriteTimer

	mu sync.Mutex
	// These describe the last measurement as the leader.
	at      time.Time
	commit  rafttransport.Commit
	waiting bool // for the followers
	stalled time.Duration
}

// NewStallMeter returns a StallMeter. writes measures this server's log.
func NewStallMeter(c Config, writes *WriteTimer) *StallMeter {
	return &StallMeter{config: c, writes: writes}
}

// Measure returns for how long this server, as the leader, has had written entries and committed none.
// An overloaded leader still commits some, and [Handover] judges one that waits for its own disk.
// A leader whose majority needs a snapshot has not stalled: a successor would have to send it again.
func (m *StallMeter) Measure() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	commit, pending := m.config.Transport.LastCommit()
	if commit.Term == 0 {
		return 0
	}
	waiting := pending && !m.writes.IsWriting()
	switch {
	case !pending, commit != m.commit, m.config.Transport.SendsNeededSnapshot():
		m.stalled = 0
	case m.waiting && waiting:
		m.stalled += min(time.Since(m.at), checkInterval) // a longer gap may be a pause
	}
	m.at, m.commit = time.Now(), commit
	m.waiting = waiting
	return m.stalled
}

// FailedWithin reports whether this server's last check as the leader was in the past d, and found it
// stalled.
func (m *StallMeter) FailedWithin(d time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stalled >= m.config.checkTimeout() && time.Since(m.at) < d
}

// JustFailed reports whether this server has failed as the leader so recently that its own check of the
// successor may have no result yet.
func (m *StallMeter) JustFailed() bool {
	return m.FailedWithin(checkInterval + 2*m.config.checkTimeout())
}
