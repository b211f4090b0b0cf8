package rafttransport_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// A server does not both campaign and grant a pre-vote at about the same time, in either order.
func TestCampaign_ExcludesPreVote(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		follower := c.Others(l)[0]
		c.Agree()
		// The follower hears no more from its leader, and cannot win an election.
		c.Rules.Add(&grouptest.Rule{To: follower.Name, Kinds: []raftgroup.Message{rafttransport.Heartbeat, rafttransport.Append}, Drop: true})
		c.Rules.Add(&grouptest.Rule{From: follower.Name, Kinds: []raftgroup.Message{rafttransport.Vote}, Drop: true})
		defer c.Rules.Clear()
		time.Sleep(time.Millisecond) // for the requests in flight
		contact, _ := follower.Group.Transport().Contact()

		campaigns := func() bool { return follower.Group.Transport().Campaign(t.Context(), contact) }
		grantsPreVote := func() bool {
			// Raft grants it although it has a leader, because that leader asks.
			req := &raft.RequestPreVoteRequest{RPCHeader: l.Header(), Term: contact.Term + 2, LastLogTerm: contact.Term + 1}
			var resp raft.RequestPreVoteResponse
			if err := l.Group.Transport().RequestPreVote(raft.ServerID(follower.Name), raft.ServerAddress(follower.Name), req, &resp); err != nil {
				t.Fatal(err)
			}
			return resp.Granted
		}

		if !grantsPreVote() {
			t.Fatal("setup: the follower denies the pre-vote")
		}
		if campaigns() {
			t.Fatal("the follower campaigns just after it has granted a pre-vote")
		}
		time.Sleep(c.Timing.Election / 5)
		if !campaigns() {
			t.Fatal("the follower does not campaign long after it has granted a pre-vote")
		}
		if grantsPreVote() {
			t.Fatal("the follower grants a pre-vote just after it has campaigned")
		}
		time.Sleep(c.Timing.Election / 5)
		if !grantsPreVote() {
			t.Fatal("the follower denies a pre-vote long after it has campaigned")
		}
	})
}

// Two servers request each other's pre-vote, and Raft grants both. If the requests cross, only one
// server may become a candidate.
func TestPreVote_CrossingRequestsHaveOneWinner(t *testing.T) {
	const oneWay = 10 * time.Millisecond
	// contender is one of the two servers. The first has the lower name.
	type contender struct {
		startsAfter time.Duration
		term        uint64 // of its last entry, beyond the cluster's
		index       uint64
	}
	for name, tt := range map[string]struct {
		contenders [2]contender
		want       []bool // whether each gets the other's pre-vote
	}{
		"equal logs":                    {[2]contender{{}, {}}, []bool{true, false}},
		"the lower name starts later":   {[2]contender{{startsAfter: oneWay / 2}, {}}, []bool{true, false}},
		"the lower name starts earlier": {[2]contender{{}, {startsAfter: oneWay / 2}}, []bool{true, false}},
		"a longer log":                  {[2]contender{{}, {index: 1}}, []bool{false, true}},
		"a later term":                  {[2]contender{{index: 1}, {term: 1}}, []bool{false, true}},
		"the requests do not cross":     {[2]contender{{}, {startsAfter: 10 * oneWay}}, []bool{true, true}},
	} {
		t.Run(name, func(t *testing.T) {
			grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
				l := c.Leader(nil)
				c.Agree()
				followers := c.Others(l)
				contact, _ := followers[0].Group.Transport().Contact()
				for i, from := range followers {
					to := followers[1-i]
					from.Group.Transport().Connect(to.Name) // a handshake would delay the request
					c.Net.Delay(from.Name, to.Name, oneWay)
				}

				granted := make([]bool, 2)
				var requests sync.WaitGroup
				for i, x := range tt.contenders {
					from, to := followers[i], followers[1-i]
					req := &raft.RequestPreVoteRequest{
						RPCHeader: from.Header(), Term: contact.Term + 1, LastLogTerm: contact.Term + 1 + x.term, LastLogIndex: x.index,
					}
					req.Addr = l.Header().Addr // Raft grants a request from its leader's address
					requests.Go(func() {
						time.Sleep(x.startsAfter)
						var resp raft.RequestPreVoteResponse
						if err := from.Group.Transport().RequestPreVote(raft.ServerID(to.Name), raft.ServerAddress(to.Name), req, &resp); err != nil {
							t.Error(err)
						}
						granted[i] = resp.Granted
					})
				}
				requests.Wait()
				if !slices.Equal(granted, tt.want) {
					t.Errorf("pre-votes granted to %s and %s: got %v, want %v", followers[0].Name, followers[1].Name, granted, tt.want)
				}
			})
		})
	}
}
