package raftnode_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// All HTTP calls share one gRPC connection. Calls that wait, for example for a lock, must not block
// others, one of which may release that lock.
func TestGateway_WaitingCallsDoNotBlockOthers(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range longtest.Rounds(10_000, 500) {
			// the server waits for the stream's first message
			if _, err := apiv1.NewMembersClient(l.Node.Gateway()).Session(ctx); err != nil {
				t.Fatal(err)
			}
		}
		begin := time.Now()
		nodetest.HTTP(t, c, l).Get("/v1/server").OK()
		if took := time.Since(begin); took > time.Second {
			t.Errorf("answered after %v, want at most 1s", took)
		}
	})
}

// Stalled bodies exhaust the budget that gRPC shares. Only large requests notice.
func TestLimits_ByteBudget(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		w := nodetest.HTTP(t, c, c.Servers[0])
		large := func() apiv1.Reason {
			ids := slices.Repeat([]*apiv1.Identity{{Kind: "file", Key: "a"}}, 1000)
			_, err := apiv1.NewPlacementsClient(c.Servers[0].Node.Gateway()).BatchLookup(t.Context(), &apiv1.BatchLookupRequest{Identities: ids})
			return nodetest.Reason(err)
		}
		hog := func(host string) {
			conn := nodetest.DialHTTP(t, c, host)
			t.Cleanup(func() { _ = conn.Close() })
			nodetest.SendPartialRequest(t, conn, nodetest.BatchLookupPath, "Content-Length: 4194304", "{")
			synctest.Sleep(50 * time.Millisecond)
		}
		for range 20 {
			hog("greedy")
		}
		if reason := large(); reason != "" {
			t.Errorf("with one greedy host: got %s, want success", reason)
		}
		for i := range 8 {
			hog(fmt.Sprint("host", i))
		}
		start := time.Now()
		if reason := large(); reason != apiv1.ReasonOverloaded {
			t.Errorf("with the budget exhausted: got %q, want OVERLOADED", reason)
		}
		padded := "{" + strings.Repeat(" ", 100_000) + "}"
		w.Do("POST", nodetest.BatchLookupPath, padded).WantError(429, apiv1.ReasonOverloaded)
		if took := time.Since(start); took > time.Second {
			t.Errorf("the rejections took %v, want at most 1s", took)
		}
		if metrics := string(w.Get("/metrics").Body); !strings.Contains(metrics, `reason="OVERLOADED"`) {
			t.Error("the rejected call is not counted")
		}
		if values, _ := nodetest.Scrape(t, w); values["berth_requests_shed_total"] != 1 {
			t.Errorf("%v calls count as shed, want 1", values["berth_requests_shed_total"])
		}
		time.Sleep(15 * time.Second) // several member leases
		w.Do("POST", "/v1/placements/file/a:place", "{}").OK()
		if r, _, err := client.Place(t.Context(), nodetest.File("b")); err != nil || r.Member != "m1" {
			t.Errorf("place: got %+v, %v, want the owner m1", r, err)
		}
		time.Sleep(20 * time.Second) // the bodies time out
		w.Do("POST", nodetest.BatchLookupPath, padded).OK()
		if reason := large(); reason != "" {
			t.Errorf("after the bodies timed out: got %s, want success", reason)
		}
	})
}
