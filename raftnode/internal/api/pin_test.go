package api_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

func TestPin_LingeringMember(t *testing.T) {
	withOwners(t, nil, func(t *testing.T, c *ownerCluster) {
		follower := c.Others(c.Leader(nil))[0]
		m, err := c.as("ann", follower).Join(c.ctx, lookupclient.MemberConfig{
			Name: "m1", Address: "m1:1", Now: nodetest.MemberNow, Capacity: 1, Linger: time.Minute,
			Kinds: map[string]lookupclient.Kind{"file": {Run: func(a *lookupclient.Activation) { <-a.Context().Done() }}},
		})
		c.check(err)
		defer m.Close()
		wantPlaced := func(key string) {
			t.Helper()
			p, created, err := m.Place(c.ctx, placement.Identity{Kind: "file", Key: key})
			if err != nil || !created || p.Member != "m1" {
				t.Fatalf("%s: got %+v, created = %t and %v, want a new placement on m1", key, p, created, err)
			}
		}
		wantPlaced("first")
		go func() { _ = m.Leave(c.ctx) }() // Close ends it
		time.Sleep(time.Second)
		wantPlaced("behind-the-cordon")

		req := &apiv1.PlaceRequest{Kind: "file", Key: "foreign", On: uint64(m.State().Incarnation)}
		for _, caller := range []string{"bob", "admin"} {
			_, err := apiv1.NewPlacementsClient(c.as(caller, follower).Conn()).Place(c.ctx, req)
			if !errors.Is(err, lookupclient.ErrPermissionDenied) {
				t.Errorf("%s: got %v, want ErrPermissionDenied", caller, err)
			}
		}
		req.Keep = true
		if _, err := apiv1.NewPlacementsClient(c.as("ann", follower).Conn()).Place(c.ctx, req); !errors.Is(err, lookupclient.ErrInvalid) {
			t.Errorf("with keep: got %v, want ErrInvalid", err)
		}
	})
}

func TestPin_NeedsLevel(t *testing.T) {
	withOwners(t, map[string]uint32{"s3": fsm.PinLevel - 1}, func(t *testing.T, c *ownerCluster) {
		m, err := c.join(c.as("ann", c.Servers...))
		c.check(err)
		defer m.Close()
		_, _, err = m.Place(c.ctx, placement.Identity{Kind: "file", Key: "1"})
		if err == nil || !strings.Contains(err.Error(), "berth upgrade finalize") {
			t.Errorf("got %v, want an error that names berth upgrade finalize", err)
		}
	})
}
