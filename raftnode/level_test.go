package raftnode_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// The leader raises the feature level when the last server has been upgraded. From then on, a
// server of the old version stops and says why, whether it restarts from its log or from a
// snapshot, or is new.
func TestNode_FeatureLevel_GoesUpWithTheLastServer(t *testing.T) {
	const later = fsm.FeatureLevel + 1
	level := map[string]uint32{}
	bubble(t, 3, func(c *raftnode.Config) { c.Seams.FeatureLevel = level[c.Name] }, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for i, s := range c.Servers {
			level[s.Name] = later
			s.Stop()
			s.Start()
			c.Leader(nil)
			time.Sleep(10 * time.Second)
			want := uint32(1) // without TLS, nothing raises it to fsm.CallerLevel
			if i == len(c.Servers)-1 {
				want = later
			}
			// This version can decode a snapshot of any level. It only must not run on it.
			if got := c.Save().Cluster.FeatureLevel; got != want {
				t.Fatalf("with %d servers upgraded the level is %d, want %d", i+1, got, want)
			}
		}
		refused := func(s *raftnodetest.Server) {
			t.Helper()
			level[s.Name] = fsm.FeatureLevel
			s.Start()
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			select {
			case <-s.Node.Done():
			case <-ctx.Done():
				t.Fatalf("%s of the old version is still running", s.Name)
			}
			var r *raftnode.RefusedError
			err := s.Node.Wait()
			if !errors.Is(err, raftnode.ErrVersion) || !errors.Is(err, fsm.ErrFeatureLevel) || !errors.As(err, &r) || !strings.Contains(r.Next, "the version that the others run") {
				t.Errorf("%s of the old version ended with %v", s.Name, err)
			}
			s.Node = nil
		}
		old := c.Servers[2]
		old.Stop()
		refused(old)
		// The same with a snapshot on its disk.
		level[old.Name] = later
		old.Start()
		time.Sleep(5 * time.Second)
		if err := old.Node.Group().TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		old.Stop()
		refused(old)
		level[old.Name] = later
		old.Start()
		refused(c.Add("s4"))
		c.Leader(nil)
	})
}
