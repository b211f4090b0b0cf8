package forward_test

import (
	"context"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/forward"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// follower is a server that has only a Raft group.
type follower struct {
	serving.Backend
	group *raftgroup.Group
}

func (f follower) Group() *raftgroup.Group { return f.group }

func TestCall_MakesNoAttemptsWithoutLeader(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		n := c.Others(c.Leader(nil))[0]
		c.Isolate(n, true)
		time.Sleep(4 * c.Timing.Election)
		time.AfterFunc(5*time.Second, func() { c.Isolate(n, false) })
		call := &forward.Call{Server: &serving.Base{Backend: follower{group: n.Group}}, Request: &apiv1.StatusRequest{}}
		attempts := 0
		_, err := call.Retry(t.Context(), func(context.Context) (any, error) {
			attempts++
			if leader, _ := n.Group.Leader(); leader == "" {
				return nil, apimsg.OutcomeError(raftgroup.ErrNotLeader)
			}
			return "done", nil
		})
		if err != nil || attempts != 2 {
			t.Errorf("got %v after %d attempts, want success after 2", err, attempts)
		}
	})
}
