package api_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A stopping server closes its streams, so that watchers move to another server. Streams do not
// delay the shutdown.
func TestWatch_EndsOnShutdown(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		s := c.Others(c.Leader(nil))[0]
		stream := nodetest.OpenWatch(t, c, s, &apiv1.WatchRequest{})
		nodetest.RecvWatch(t, stream)
		ended := make(chan error)
		go func() {
			for {
				if _, err := stream.Recv(); err != nil {
					ended <- err
					return
				}
			}
		}()
		begin := time.Now()
		s.Stop()
		err := <-ended
		if reason, _, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonNoLeader || errors.Is(err, io.EOF) {
			t.Errorf("the stream ends with %v, want NO_LEADER", err)
		}
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("the shutdown took %v, want at most 2s", took)
		}
	})
}

// A mark reports each log index within a second, whether or not more entries follow.
func TestWatch_MarksIndexWithinASecond(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		time.Sleep(5 * time.Second)
		stream := nodetest.OpenWatch(t, c, s, &apiv1.WatchRequest{Types: []apiv1.Event_Type{apiv1.Event_LOCK_LOST}})
		nodetest.RecvWatch(t, stream)
		time.Sleep(300 * time.Millisecond)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		resp, err := apiv1.NewKindsClient(c.Dial("client", s)).SetKind(ctx, &apiv1.SetKindRequest{Name: "file", Attempts: 2})
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		for m := nodetest.RecvWatch(t, stream); m.Mark.GetIndex() < resp.Read.Index; m = nodetest.RecvWatch(t, stream) {
		}
		if took := time.Since(begin); took > time.Second {
			t.Errorf("the mark arrived after %v, want at most 1s", took)
		}
	})
}
