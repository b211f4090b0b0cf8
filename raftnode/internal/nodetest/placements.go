package nodetest

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// File returns the identity of the kind file with the given key.
func File(key string) placement.Identity { return placement.Identity{Kind: "file", Key: key} }

// Files returns the files whose keys are the numbers in [from, to).
func Files(from, to int) (ids []placement.Identity) {
	for i := from; i < to; i++ {
		ids = append(ids, File(fmt.Sprint(i)))
	}
	return ids
}

// PlaceAll places identities, and fails the test on any error.
func PlaceAll(t *testing.T, c *lookupclient.Client, ids []placement.Identity) []lookupclient.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	results, err := c.PlaceAll(ctx, ids)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range results {
		if r.Err != nil {
			t.Fatalf("place %v: %v", ids[i], r.Err)
		}
	}
	return results
}

// JoinWithKinds joins a member to the cluster's first server. The caller must call stop.
func JoinWithKinds(
	t *testing.T,
	c *raftnodetest.Cluster,
	dial func(context.Context, string) (net.Conn, error),
	kinds map[string]lookupclient.Kind,
) (client *lookupclient.Client, stop func()) {
	t.Helper()
	client, err := lookupclient.Open(lookupclient.Config{
		Servers: []string{c.Servers[0].Node.GRPCAddr()},
		Timeout: 20 * time.Second,
		Dial:    dial,
	})
	if err != nil {
		t.Fatal(err)
	}
	m, err := client.Join(t.Context(), lookupclient.MemberConfig{
		Name: "m1", Address: "m1:9000", Kinds: kinds, Now: MemberNow,
	})
	if err != nil {
		t.Fatal(err)
	}
	return client, func() {
		m.Close()
		_ = client.Close()
	}
}

// PlaceKinds hosts the kinds k0 to k(n-1), and gives each one placement, and the last one three.
func PlaceKinds(t *testing.T, c *raftnodetest.Cluster, dial func(context.Context, string) (net.Conn, error), n int) (stop func()) {
	t.Helper()
	kinds, last := map[string]lookupclient.Kind{}, fmt.Sprint("k", n-1)
	ids := []placement.Identity{{Kind: last, Key: "b"}, {Kind: last, Key: "c"}}
	for i := range n {
		kinds[fmt.Sprint("k", i)] = lookupclient.Kind{}
		ids = append(ids, placement.Identity{Kind: fmt.Sprint("k", i), Key: "a"})
	}
	client, stop := JoinWithKinds(t, c, dial, kinds)
	if _, err := client.PlaceAll(t.Context(), ids); err != nil {
		t.Fatal(err)
	}
	return stop
}
