package rafttransport

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// This file lets package failover observe this server's commits and end its leadership.

// Commit is a leader's term and commit index.
type Commit struct{ Term, Index uint64 }

// LastCommit returns this server's commit index. pending reports whether the server leads and has
// written entries after that index.
func (t *Transport) LastCommit() (c Commit, pending bool) {
	r := t.raft.Load()
	c = Commit{Term: r.CurrentTerm(), Index: r.CommitIndex()}
	return c, t.isLeader(c.Term) && r.LastIndex() > c.Index
}

// HeartbeatsFail reports whether the last heartbeat to a server did not reach its Raft. That
// includes a server that is receiving a snapshot.
func (t *Transport) HeartbeatsFail(server string) bool {
	return t.peers.gate(raft.ServerID(server)) != nil
}

// stepDown records a call of [Transport.StepDown].
type stepDown struct {
	term uint64
	at   time.Time
}

var errSteppedDown = errors.New("this server has stepped down so that another can lead")

// StepDown ends this server's leadership of term by sending nothing more in it. Unlike a transfer,
// that needs no working connection. To Raft it is a loss of messages, so it cannot affect safety.
func (t *Transport) StepDown(term uint64) { t.steppedDown.Store(&stepDown{term, time.Now()}) }

func (t *Transport) hasSteppedDown(term uint64) bool {
	s := t.steppedDown.Load()
	return s != nil && s.term == term
}

// yieldsElection reports whether this server has stepped down too recently to request pre-votes. It
// has the longest log, and would win. Raft's timers need up to three election timeouts to choose
// another leader, and two more after a split vote.
func (t *Transport) yieldsElection() bool {
	s := t.steppedDown.Load()
	return s != nil && time.Since(s.at) < 6*t.config.ElectionTimeout
}
