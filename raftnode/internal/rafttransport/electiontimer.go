package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

// This file adapts how long a candidate waits for votes. The time after which a follower gives up on
// its leader is another setting of hashicorp/raft, and never changes.

// allowForVote is called after a vote that started at begin: a write of this server, or a request to
// another. Until there is a leader, each later election then waits at least twice as long as that took, up to
// the timeout of an RPC. If votes are fast, a split vote therefore does not delay the next election.
func (t *Transport) allowForVote(begin time.Time) {
	t.adjustElectionTimeout(min(2*time.Since(begin), t.config.Timeout))
}

// adjustElectionTimeout raises the timeout to least, or resets it if there is a leader.
func (t *Transport) adjustElectionTimeout(least time.Duration) {
	r := t.raft.Load()
	if r == nil {
		return
	}
	t.timerMu.Lock()
	defer t.timerMu.Unlock()
	c := r.ReloadableConfig()
	c.ElectionTimeout = max(c.ElectionTimeout, least)
	if _, leader := r.LeaderWithID(); leader != "" {
		c.ElectionTimeout = t.config.ElectionTimeout
	}
	_ = r.ReloadConfig(c) // fails only for a timeout below the configured one
}

// observeLeader is the filter of a [raft.Observer] without a channel.
func (t *Transport) observeLeader(o *raft.Observation) bool {
	if _, ok := o.Data.(raft.LeaderObservation); ok {
		t.adjustElectionTimeout(0)
	}
	return false
}
