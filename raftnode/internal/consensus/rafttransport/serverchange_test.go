package rafttransport_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// A candidate outside a server's configuration gets its vote only with a better log, and only if there
// is no leader. Otherwise it does not even raise the server's term.
func TestVote_UnknownCandidate(t *testing.T) {
	for name, tt := range map[string]struct {
		term, index int // of the candidate's last entry, relative to the voter's
		hasLeader   bool
		want        bool
	}{
		"a longer log":                    {index: 1, want: true},
		"a later term":                    {term: 1, index: -1, want: true},
		"the same log":                    {},
		"a shorter log":                   {index: -1},
		"a longer log of an earlier term": {term: -1, index: 1},
		"a longer log, and a leader":      {index: 1, hasLeader: true},
	} {
		t.Run(name, func(t *testing.T) {
			grouptest.Run(t, 2, func(t *testing.T, c *grouptest.Cluster) {
				sender := c.Leader(nil)
				voter := c.Others(sender)[0]
				c.Agree()
				if !tt.hasLeader {
					// From now on only the test's vote requests arrive.
					kinds := []raftgroup.Message{rafttransport.Heartbeat, rafttransport.Append, rafttransport.PreVote}
					c.Rules.Add(&grouptest.Rule{Kinds: kinds, Drop: true})
					time.Sleep(4 * c.Timing.Election)
				}
				log, err := voter.Group.Transport().State(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				term := log.LastTerm + 2
				votesFor := func(candidate string) bool {
					req := &raft.RequestVoteRequest{
						RPCHeader: sender.Header(), Term: term, LeadershipTransfer: true,
						LastLogTerm: uint64(int(log.LastTerm) + tt.term), LastLogIndex: uint64(int(log.LastIndex) + tt.index),
					}
					req.ID, req.Addr = []byte(candidate), []byte(candidate)
					var resp raft.RequestVoteResponse
					err := sender.Group.Transport().RequestVote(raft.ServerID(voter.Name), raft.ServerAddress(voter.Name), req, &resp)
					if err != nil {
						t.Fatal(err)
					}
					return resp.Granted
				}

				if got := votesFor("s8"); got != tt.want {
					t.Errorf("vote granted: got %v, want %v", got, tt.want)
				}
				if _, current := voter.Group.Leader(); (current == term) != tt.want {
					t.Errorf("the voter is in term %d, want it in the candidate's term %d: %v", current, term, tt.want)
				}
				for _, rival := range []string{"s9", sender.Name} {
					if tt.want && votesFor(rival) {
						t.Errorf("%s got a second vote in one term", rival)
					}
				}
			})
		})
	}
}

// The leader fails while it removes a server, and its last entries could reach only that server. The
// removal is not committed, so the two survivors are a majority.
func TestElection_AfterInterruptedRemoval(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		leaving, staying := c.Others(l)[0], c.Others(l)[1]
		c.Agree()
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: staying.Name, Drop: true})
		if err := l.Group.RemoveServer(t.Context(), leaving.Name); err == nil {
			t.Fatal("setup: the removal was committed")
		}
		l.Kill()
		c.Leader(l).MustPropose(grouptest.Join("m"))
	})
}

// A voter that may have lost its disk cannot win, so it must not raise the others' terms either.
func TestPreVote_NotRequestedWhileAbstaining(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		for _, n := range c.Nodes[:2] { // so that s3 is the only candidate
			c.Rules.Add(&grouptest.Rule{From: n.Name, Drop: true})
		}
		time.Sleep(10 * c.Timing.Election)
		if _, term := c.Nodes[0].Group.Leader(); term != 1 {
			t.Errorf("s1 is in term %d, want 1", term)
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.Abstains = func() bool { return c.Server == "s3" }
	}))
}
