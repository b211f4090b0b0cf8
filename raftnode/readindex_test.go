package raftnode_test

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// appendBlocker blocks Raft's entries to one server, from any sender. Heartbeats pass.
type appendBlocker struct {
	mu   sync.Mutex
	to   string        // empty for none
	free chan struct{} // closed to release the entries
}

// change installs the interceptor on a server.
func (h *appendBlocker) change(config *raftnode.Config) {
	config.Seams.Intercept = func(to, message string, answered bool) error {
		h.mu.Lock()
		wait := h.free
		if to != h.to || message != "append" || answered {
			wait = nil
		}
		h.mu.Unlock()
		if wait != nil {
			<-wait
		}
		return nil
	}
}

func (h *appendBlocker) hold(to string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.to, h.free = to, make(chan struct{})
}

func (h *appendBlocker) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.to != "" {
		close(h.free)
		h.to = ""
	}
}

// A lagging follower does not serve a lookup from its stale state. It waits for all writes
// acknowledged before the lookup.
func TestReads_LaggingFollowerWaits(t *testing.T) {
	h := &appendBlocker{}
	nodetest.WithMember(t, 3, h.change, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		defer h.release()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		old, _, err := client.Place(ctx, nodetest.File("a"))
		if err != nil {
			t.Fatal(err)
		}
		nodetest.AwaitConvergence(t, c, 3)
		l := c.Leader(nil)
		behind := c.Others(l)[0]
		h.hold(behind.Name)
		atLeader := apiv1.NewPlacementsClient(c.Dial("client", l))
		if r, err := atLeader.Remove(ctx, &apiv1.RemoveRequest{Kind: "file", Key: "a"}); err != nil || !r.Done {
			t.Fatalf("remove: got %v, %v, want done", r, err)
		}
		want := map[string]uint64{}
		for _, key := range []string{"a", "b"} {
			r, err := atLeader.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: key})
			if err != nil {
				t.Fatal(err)
			}
			want[key] = r.Placement.Epoch
		}
		if e, _ := behind.Node.Group().View().Lookup(nodetest.File("a")); e.Epoch != old.Epoch {
			t.Fatalf("the follower has epoch %d, want the old one", e.Epoch)
		}
		atFollower := apiv1.NewPlacementsClient(c.Dial("client", behind))
		var answers sync.WaitGroup
		begin := time.Now()
		for key, epoch := range want {
			answers.Go(func() {
				r, err := atFollower.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: key})
				if err != nil || r.Placement.Epoch != epoch || r.Read.ServedBy != behind.Name {
					t.Errorf("lookup of %s: %v, %v; want the epoch %d, the old one is %d", key, r, err, epoch, old.Epoch)
				}
				if took := time.Since(begin); took < time.Second {
					t.Errorf("the follower served %s after %v, before it got the entries at 1s", key, took)
				}
			})
		}
		time.Sleep(time.Second)
		h.release()
		answers.Wait()
	})
}

// No call on any server reports a placement as settled before its owner has confirmed it.
func TestReads_PendingIsUnsettled(t *testing.T) {
	slow := func(c *raftnode.Config) { c.ActivationTimeout = time.Minute }
	nodetest.WithMember(t, 3, slow, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		ready := make(chan struct{})
		m, err := client.Join(ctx, lookupclient.MemberConfig{
			Name: "slow", Address: "slow:1", Now: nodetest.MemberNow,
			Kinds: map[string]lookupclient.Kind{"cart": {Activate: func(ctx context.Context, _ *lookupclient.Activation) error {
				select {
				case <-ready:
				case <-ctx.Done():
				}
				return ctx.Err()
			}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		id := placement.Identity{Kind: "cart", Key: "1"}
		placed := make(chan error, 1)
		go func() {
			_, _, err := client.Place(ctx, id)
			placed <- err
		}()
		begun := time.Now()
		synctest.Sleep(time.Second)
		// The error names the pending owner, since when it is pending, and when to retry.
		told := func(what string, err error) {
			t.Helper()
			r, data, retry := apiv1.ReasonOf(err)
			at, bad := time.Parse(time.RFC3339Nano, data["since"])
			if r != apiv1.ReasonUnsettled || data["member"] != "slow" || bad != nil || at.Sub(begun).Abs() > 100*time.Millisecond || retry <= 0 {
				t.Errorf("%s: %v, %v, again after %v; want the member slow, since %v", what, err, data, retry, begun)
			}
		}
		const batch = `{"identities":[{"kind":"cart","key":"1"}]}`
		for _, s := range c.Servers {
			if e, _ := s.Node.Group().View().Lookup(id); e.Phase != placement.Pending {
				t.Fatalf("%s has %+v, want a pending placement", s.Name, e)
			}
			api := apiv1.NewPlacementsClient(c.Dial("client", s))
			got, err := api.Lookup(ctx, &apiv1.LookupRequest{Kind: id.Kind, Key: id.Key})
			told("lookup by "+s.Name, err)
			if got != nil {
				t.Errorf("lookup by %s: got %v, want no response", s.Name, got)
			}
			// A later caller gets the age of the placement, not the age of its own call.
			short, end := context.WithTimeout(ctx, time.Second)
			made, err := api.Place(short, &apiv1.PlaceRequest{Kind: id.Kind, Key: id.Key})
			end()
			told("place by "+s.Name, err)
			if made != nil {
				t.Errorf("place by %s: got %v, want no response", s.Name, made)
			}
			all, err := api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Identities: []*apiv1.Identity{{Kind: id.Kind, Key: id.Key}}})
			if err != nil || all.Results[0].Placement != nil || all.Results[0].Error.GetReason() != string(apiv1.ReasonUnsettled) {
				t.Errorf("lookup of a batch by %s: got %v, %v, want UNSETTLED", s.Name, all, err)
			} else if e := all.Results[0].Error; e.Metadata["member"] != "slow" || e.Metadata["since"] == "" || e.RetryAfter.AsDuration() <= 0 {
				t.Errorf("lookup of a batch by %s: got %v, want the member slow, the time of the placement and a retry delay", s.Name, e)
			}
			w := nodetest.HTTP(t, c, s)
			w.Get("/v1/placements/cart/1").WantError(http.StatusServiceUnavailable, apiv1.ReasonUnsettled)
			a := w.Do("POST", "/v1/placements:batchLookup", batch)
			if r := nodetest.Field(a.OK(), "results", "0"); nodetest.Field(r, "placement") != nil || nodetest.Field(r, "error", "reason") != string(apiv1.ReasonUnsettled) {
				t.Errorf("lookup of a batch by %s over HTTP: got %s, want UNSETTLED", s.Name, a.Body)
			}
		}
		short, end := context.WithTimeout(ctx, 2*time.Second)
		defer end()
		p, refused := client.Lookup(short, id)
		if !errors.Is(refused, lookupclient.ErrUnsettled) {
			t.Fatalf("lookup by the client: got %+v, %v, want ErrUnsettled", p, refused)
		}
		all, err := client.LookupAll(ctx, []placement.Identity{id})
		if err != nil || !errors.Is(all[0].Err, lookupclient.ErrUnsettled) {
			t.Fatalf("lookup of a batch by the client: got %+v, %v, want ErrUnsettled", all, err)
		}
		for _, err := range []error{refused, all[0].Err} {
			if e, ok := errors.AsType[*lookupclient.Error](err); !ok || e.Member() != "slow" || e.Since().Sub(begun).Abs() > 100*time.Millisecond || e.RetryAfter <= 0 {
				t.Errorf("the client's error is %+v, want the member slow, the time of the placement and a retry delay", e)
			}
		}
		close(ready)
		if err := <-placed; err != nil {
			t.Errorf("place: %v", err)
		}
		if p, err := client.Lookup(ctx, id); err != nil || p.Member != "slow" {
			t.Errorf("after it confirmed: got %+v, %v, want the owner slow", p, err)
		}
	})
}

// A server with a read lease serves a settled-only lookup immediately, without contacting any peer.
// It reports nothing about an identity that is not settled locally, which may be settled by now.
// Without a lease it contacts the leader, and can then report that an identity is not placed.
func TestReads_SettledOnlyIsLocalUnderLease(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		m, err := client.Join(ctx, lookupclient.MemberConfig{Name: "m", Address: "m:1", Now: nodetest.MemberNow,
			Kinds: map[string]lookupclient.Kind{"cart": {}}})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		if _, _, err := client.Place(ctx, placement.Identity{Kind: "cart", Key: "1"}); err != nil {
			t.Fatal(err)
		}
		s := c.Others(c.Leader(nil))[0]
		api := apiv1.NewPlacementsClient(c.Dial("client", s))
		ask := func(level apiv1.Level_Name, absent apiv1.Reason) {
			t.Helper()
			begin := time.Now()
			resp, err := api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Identities: []*apiv1.Identity{{Kind: "cart", Key: "1"}, {Kind: "cart", Key: "2"}}, SettledOnly: true})
			if took := time.Since(begin); err != nil || took > 10*time.Millisecond {
				t.Fatalf("BatchLookup: got %v, %v after %v, want success within 10ms", resp, err, took)
			}
			if a, b := resp.Results[0].Placement, resp.Results[1]; a.GetMember() != "m" || b.Placement != nil || b.Error.GetReason() != string(absent) || resp.Read.Level != level {
				t.Errorf("want %v and %s: %v", level, absent, resp)
			}
		}
		ask(apiv1.Level_LEADER, apiv1.ReasonNotPlaced)
		time.Sleep(time.Second)
		ask(apiv1.Level_LEASED, apiv1.ReasonUnsettled)
		s.Isolate(true)
		ask(apiv1.Level_LEASED, apiv1.ReasonUnsettled)
	})
}

// A read at a log index that does not exist fails quickly, regardless of the caller's deadline and
// with or without a leader. A read at an index that is still being replicated waits for it.
func TestReads_FutureIndexFailsFast(t *testing.T) {
	h := &appendBlocker{}
	nodetest.WithMember(t, 3, h.change, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		defer h.release()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, _, err := client.Place(ctx, nodetest.File("a")); err != nil {
			t.Fatal(err)
		}
		nodetest.AwaitConvergence(t, c, 3)
		l := c.Leader(nil)
		behind := c.Others(l)[0]
		ask := func(s *raftnodetest.Server, level apiv1.Level_Name, index uint64) (time.Duration, error) {
			begin := time.Now()
			_, err := apiv1.NewPlacementsClient(c.Dial("client", s)).Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: "a", Level: level, MinIndex: index})
			return time.Since(begin), err
		}
		for _, s := range []*raftnodetest.Server{l, behind} {
			for _, level := range []apiv1.Level_Name{apiv1.Level_LEASED, apiv1.Level_LEADER, apiv1.Level_STALE} {
				if took, err := ask(s, level, 1<<60); nodetest.Reason(err) != apiv1.ReasonTooStale || took > time.Second {
					t.Errorf("%s, %v: got %v after %v, want TOO_STALE within 1s", s.Name, level, err, took)
				}
			}
		}
		// A committed index is served even if it arrives late.
		h.hold(behind.Name)
		seen, err := apiv1.NewPlacementsClient(c.Dial("client", l)).Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "b"})
		if err != nil {
			t.Fatal(err)
		}
		if has := behind.Node.Group().View().Index; has >= seen.Read.Index {
			t.Fatalf("%s has index %d, want less than %d", behind.Name, has, seen.Read.Index)
		}
		go func() {
			time.Sleep(100 * time.Millisecond)
			h.release()
		}()
		if took, err := ask(behind, apiv1.Level_STALE, seen.Read.Index); err != nil || took < 100*time.Millisecond {
			t.Errorf("delayed index: got %v after %v, want success after at least 100ms", err, took)
		}
		// The same without a leader.
		behind.Isolate(true)
		time.Sleep(10 * time.Second)
		if took, err := ask(behind, apiv1.Level_STALE, 1<<60); nodetest.Reason(err) != apiv1.ReasonTooStale || took > time.Second {
			t.Errorf("in a partition: got %v after %v, want TOO_STALE within 1s", err, took)
		}
	})
}
