package integration_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// In a healthy cluster, few lookups are hedged. With latencies of 1-2 ms, only those that hit a
// pause are. In a uniformly slow cluster, at most one in ten is.
func TestHedge_Rate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, x := range []struct {
		name string
		late func(rng *rand.Rand) time.Duration
		most float64 // percentage of lookups
	}{
		{"near", func(rng *rand.Rand) time.Duration { return time.Duration(rng.Int64N(int64(time.Millisecond))) }, 0},
		{"one in a hundred is late by 80 ms", func(rng *rand.Rand) time.Duration {
			if rng.IntN(200) == 0 { // per direction
				return 80 * time.Millisecond
			}
			return time.Duration(rng.Int64N(int64(time.Millisecond)))
		}, 2},
		{"far", func(rng *rand.Rand) time.Duration {
			return 40*time.Millisecond + time.Duration(rng.Int64N(int64(5*time.Millisecond)))
		}, 2},
		{"one in three is late by 300 ms", func(rng *rand.Rand) time.Duration {
			if rng.IntN(3) == 0 {
				return 300 * time.Millisecond
			}
			return time.Duration(rng.Int64N(int64(time.Millisecond)))
		}, 11},
	}[:longtest.Rounds(4, 2)] {
		bubble(t, 3, func(t *testing.T, w *world) {
			w.member("m", nil)
			var mu sync.Mutex
			rng, on, hedges, calls := rand.New(rand.NewPCG(1, 1)), false, 0, 0
			h := w.c.Network.Host("client")
			c := w.clientWith("client", func(c *lookupclient.Config) {
				c.Hooks.Hedge = func() { mu.Lock(); defer mu.Unlock(); hedges++ }
				c.Hooks.Call = func(lookupclient.Call) { mu.Lock(); defer mu.Unlock(); calls++ }
				c.Dial = func(ctx context.Context, a string) (net.Conn, error) {
					conn, err := h.Dial(ctx, a)
					if err != nil {
						return nil, err
					}
					return &slowConn{conn, func() time.Duration {
						mu.Lock()
						defer mu.Unlock()
						if !on {
							return 0
						}
						return x.late(rng)
					}}, nil
				}
			})
			if _, err := c.PlaceAll(context.Background(), carts(10)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			for n := range 100 { // until every server has been measured
				lookup(t, c, cart(n%10))
			}
			mu.Lock()
			on, hedges, calls = true, 0, 0
			mu.Unlock()
			lookups := longtest.Rounds(2000, 1000)
			for n := range lookups {
				lookup(t, c, cart(n%10))
			}
			mu.Lock()
			on = false
			mu.Unlock()
			time.Sleep(time.Second) // let delayed writes drain
			mu.Lock()
			defer mu.Unlock()
			extra := 100 * float64(hedges) / float64(lookups)
			t.Logf("%s: %d of %d lookups were hedged, %.1f %%", x.name, hedges, calls, extra)
			if extra > x.most || calls != lookups {
				t.Errorf("%s: %d calls, %.1f %% hedged; want at most %.0f %% of %d", x.name, calls, extra, x.most, lookups)
			}
		})
	}
}

// slowConn delays its writes.
type slowConn struct {
	net.Conn
	late func() time.Duration
}

func (c *slowConn) Write(b []byte) (int, error) {
	time.Sleep(c.late())
	return c.Conn.Write(b)
}

// Both servers get the same request. The first definitive response wins, and the client does not
// wait for the other.
func TestHedge_FirstResponseWins(t *testing.T) {
	const never = time.Minute
	for name, x := range map[string]struct {
		slow, quick lookupHandler
		want        string // the server that must serve it
		err         error
		most        time.Duration
	}{
		"found by the second":              {respondAs("s1", never), respondAs("s2", 0), "s2", nil, 60 * time.Millisecond},
		"not placed at the second":         {respondAs("s1", never), rejectWith(apiv1.ReasonNotPlaced, 0), "", lookupclient.ErrNotPlaced, 60 * time.Millisecond},
		"invalid at the second":            {respondAs("s1", never), rejectWith(apiv1.ReasonInvalidArgument, 0), "", lookupclient.ErrInvalid, 60 * time.Millisecond},
		"the first is late":                {respondAs("s1", 300*time.Millisecond), respondAs("s2", never), "s1", nil, 310 * time.Millisecond},
		"the second is unavailable":        {respondAs("s1", 300*time.Millisecond), rejectWith(apiv1.ReasonNoLeader, 0), "s1", nil, 310 * time.Millisecond},
		"the second is broken":             {respondAs("s1", 300*time.Millisecond), rejectWith(apiv1.ReasonInternal, 0), "s1", nil, 310 * time.Millisecond},
		"the second is in another cluster": {respondAs("s1", 300*time.Millisecond), rejectWith(apiv1.ReasonClusterMismatch, 0), "s1", nil, 310 * time.Millisecond},
		"the first becomes unavailable":    {rejectWith(apiv1.ReasonNoLeader, 100*time.Millisecond), respondAs("s2", 200*time.Millisecond), "s2", nil, 260 * time.Millisecond},
		"not placed at the first":          {rejectWith(apiv1.ReasonNotPlaced, 100*time.Millisecond), respondAs("s2", 200*time.Millisecond), "", lookupclient.ErrNotPlaced, 110 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			near := []lookupHandler{respondAs("s1", time.Millisecond), respondAs("s2", 20*time.Millisecond)}
			for again := true; again; { // repeat until s1 is picked first
				withFakeServers(t, nil, near, func(t *testing.T, c *lookupclient.Client, servers []*fakeServer) {
					connectAll(t, c, servers)
					servers[0].reset(x.slow)
					servers[1].reset(x.quick)
					begin := time.Now()
					p, err := c.LookupAt(context.Background(), cart(1), lookupclient.Read{Level: lookupclient.Leader, MinIndex: 42})
					took := time.Since(begin)
					synctest.Wait()
					again = len(servers[0].lookups) == 0 || len(servers[1].lookups) > 0 && !servers[0].at.Before(servers[1].at)
					if again {
						return
					}
					if p.ServedBy != x.want || !errors.Is(err, x.err) || took > x.most || x.err == nil && (p.Epoch != 7 || p.Identity != cart(1)) {
						t.Errorf("LookupAt = %+v, %v after %v; want server %q, %v within %v", p, err, took, x.want, x.err, x.most)
					}
					if len(servers[0].lookups) != 1 || len(servers[1].lookups) != 1 || !proto.Equal(servers[0].lookups[0], servers[1].lookups[0]) ||
						servers[1].lookups[0].Level != apiv1.Level_LEADER || servers[1].lookups[0].MinIndex != 42 {
						t.Errorf("requests = %v and %v, want one each, equal, with level LEADER and index 42", servers[0].lookups, servers[1].lookups)
					}
				})
			}
		})
	}
}

// A write is never hedged, however slow it is. Neither is a lookup if hedging is disabled.
func TestHedge_OnlyLookups(t *testing.T) {
	slow := []lookupHandler{respondAs("s1", 0), respondAs("s2", 0)}
	hedges := 0
	for _, after := range []time.Duration{0, -1} {
		withFakeServers(t, func(c *lookupclient.Config) {
			c.HedgeAfter = after
			c.Hooks.Hedge = func() { hedges++ }
		}, slow, func(t *testing.T, c *lookupclient.Client, servers []*fakeServer) {
			connectAll(t, c, servers)
			servers[0].takes, servers[1].takes = 500*time.Millisecond, 500*time.Millisecond
			_, _, err := c.Place(context.Background(), cart(1))
			if _, placed := totalCalls(servers); err != nil || placed != 1 {
				t.Errorf("%d Place calls, %v; want 1", placed, err)
			}
			for _, s := range servers {
				s.reset(respondAs("", 300*time.Millisecond))
			}
			if _, err := c.Lookup(context.Background(), cart(1)); err != nil {
				t.Error(err)
			}
			if n, _ := totalCalls(servers); (after == 0) != (n == 2) || (after < 0) != (n == 1) {
				t.Errorf("HedgeAfter %v: %d Lookup calls, want 2 with hedging and 1 without", after, n)
			}
			for _, s := range servers {
				s.reset(respondAs("", 300*time.Millisecond))
			}
			var header metadata.MD // would be ambiguous with two responses
			if _, err := apiv1.NewPlacementsClient(c.Conn()).Lookup(context.Background(), &apiv1.LookupRequest{Kind: "cart", Key: "1"}, grpc.Header(&header)); err != nil {
				t.Error(err)
			}
			if n, _ := totalCalls(servers); n != 1 {
				t.Errorf("with a header option: %d Lookup calls, want 1", n)
			}
		})
	}
	if hedges != 1 {
		t.Errorf("%d lookups were hedged, want 1", hedges)
	}
}
