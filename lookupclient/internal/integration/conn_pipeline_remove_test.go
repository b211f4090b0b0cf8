package integration_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// Concurrent removals share the pipeline. Each has its own result, and none waits for another's owner.
func TestGroup_Removals(t *testing.T) {
	pipelineWorld(t, func(t *testing.T, w *world, c *lookupclient.Client, sent *traffic) {
		const slowStop = 600 * time.Millisecond
		stop := func(a *lookupclient.Activation, _ lookupclient.Deactivation) {
			if a.Identity.Key == "slow" {
				time.Sleep(slowStop)
			}
		}
		m, err := w.client("owner").Join(t.Context(), lookupclient.MemberConfig{
			Name: "owner", Address: "owner:1", Now: memberNow, Kinds: map[string]lookupclient.Kind{"room": {Deactivate: stop}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		room := func(key any) placement.Identity { return placement.Identity{Kind: "room", Key: fmt.Sprint(key)} }
		ids := []placement.Identity{room("slow")}
		for n := range 100 {
			ids = append(ids, room(n))
		}
		if _, err := c.PlaceAll(t.Context(), ids); err != nil {
			t.Fatal(err)
		}

		before, begin := sent.rpcs.Load(), time.Now()
		var tasks sync.WaitGroup
		for _, id := range ids {
			tasks.Go(func() {
				err := c.Remove(t.Context(), id, 0, nil)
				took := time.Since(begin)
				isTimely := took < 100*time.Millisecond
				if id.Key == "slow" {
					isTimely = took >= slowStop
				}
				if err != nil || !isTimely {
					t.Errorf("%v: got %v after %v, want success as soon as its owner has stopped it", id, err, took)
				}
			})
		}
		tasks.Go(func() {
			if err := c.Remove(t.Context(), room("absent"), 0, nil); !errors.Is(err, lookupclient.ErrNotPlaced) {
				t.Errorf("got %v, want ErrNotPlaced", err)
			}
		})
		time.Sleep(50 * time.Millisecond)
		if rpcs := sent.rpcs.Load() - before; rpcs != 0 {
			t.Errorf("the calls took %d RPCs, want all on the pipeline", rpcs)
		}
		tasks.Wait()
		for _, id := range ids {
			if _, err := c.Lookup(t.Context(), id); !errors.Is(err, lookupclient.ErrNotPlaced) {
				t.Errorf("%v: got %v, want ErrNotPlaced", id, err)
			}
		}
	})
}
