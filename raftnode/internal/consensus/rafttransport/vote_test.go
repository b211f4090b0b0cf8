package rafttransport_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// withVoteWrites makes each write of a term or vote take the duration in d.
func withVoteWrites(d *atomic.Int64) grouptest.Option {
	return func(c *grouptest.Cluster) {
		c.Before = func(what string) error {
			if what == "write vote" {
				time.Sleep(time.Duration(d.Load()))
			}
			return nil
		}
	}
}

func TestVote_TermIsDurableBeforeResponse(t *testing.T) {
	for lastTerm, granted := range map[uint64]bool{0: false, 50: true} {
		var write atomic.Int64
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			const term, oneWrite = 99, 10 * time.Millisecond
			followers := c.Others(c.Leader(nil))
			candidate, voter := followers[0], followers[1]
			c.Agree()
			write.Store(int64(oneWrite))
			req := &raft.RequestVoteRequest{RPCHeader: candidate.Header(), Term: term, LastLogTerm: lastTerm, LeadershipTransfer: true}
			var resp raft.RequestVoteResponse
			begin := time.Now()
			err := candidate.Group.Transport().RequestVote(raft.ServerID(voter.Name), raft.ServerAddress(voter.Name), req, &resp)
			if took := time.Since(begin); err != nil || resp.Granted != granted || took/oneWrite != 1 {
				t.Fatalf("got granted %v and error %v after %v, want granted %v after one write", resp.Granted, err, took, granted)
			}
			if got, err := voter.Stores.Vote.GetUint64([]byte("CurrentTerm")); got != term {
				t.Errorf("granted %v: got the stored term %d (%v), want %d", granted, got, err, term)
			}
		}, withVoteWrites(&write))
	}
}

// Each server is the candidate once, because hashicorp/raft's order of writes depends on its position.
func TestElection_TakesOneWrite(t *testing.T) {
	var write atomic.Int64
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		const oneWrite = 900 * time.Millisecond
		l := c.Leader(nil)
		c.Agree()
		write.Store(int64(oneWrite))
		for _, next := range append(c.Others(l), l) {
			begin := time.Now()
			if err := l.Group.Transfer(t.Context(), next.Name, next.Progress); err != nil {
				t.Fatal(err)
			}
			l = c.Leader(l)
			if took := time.Since(begin); l != next || took/oneWrite != 1 {
				t.Fatalf("%s leads after %v, want %s after one write", l.Name, took, next.Name)
			}
			c.Agree()
		}
	}, withVoteWrites(&write))
}

// Only Raft's timers start these elections, and a vote takes longer than any of them.
func TestElection_EndsWithSlowVotes(t *testing.T) {
	var delay atomic.Int64
	slowVoters := grouptest.WithConfig(func(c *raftgroup.Config) {
		c.Intercept = func(_ string, m raftgroup.Message, answered bool) error {
			if m == rafttransport.Vote && !answered {
				time.Sleep(time.Duration(delay.Load()))
			}
			return nil
		}
	})
	for name, option := range map[string]grouptest.Option{"writes": withVoteWrites(&delay), "requests": slowVoters} {
		t.Run(name, func(t *testing.T) {
			delay.Store(0)
			grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
				l := c.Leader(nil)
				c.Agree()
				delay.Store(int64(1200 * time.Millisecond))
				l.Kill()
				c.Leader(l).MustPropose(grouptest.Join("m1"))
			}, option)
		})
	}
}

// With TLS and round trips of 70 ms, a request on a new connection takes about this long.
func TestTimeoutNow_CoversNewConnection(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		next, term := c.Others(l)[0], l.Group.Tenure().Term
		c.Agree()
		c.Rules.Add(&grouptest.Rule{Kinds: []raftgroup.Message{rafttransport.PreVote}, Drop: true})
		err := l.Group.Transfer(t.Context(), next.Name, func(ctx context.Context) (uint64, error) {
			time.Sleep(50 * time.Millisecond) // it catches up
			c.Net.Delay(l.Name, next.Name, 280*time.Millisecond)
			time.AfterFunc(time.Millisecond, func() { c.Net.Delay(l.Name, next.Name, 0) })
			return next.Progress(ctx)
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Leader(l); got != next || got.Group.Tenure().Term != term+1 {
			t.Errorf("%s leads term %d, want %s and %d", got.Name, got.Group.Tenure().Term, next.Name, term+1)
		}
	})
}
