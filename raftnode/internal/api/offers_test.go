package api_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// offerCluster is a cluster with the member m1, whose activations take as long as their key says.
type offerCluster struct {
	*raftnodetest.Cluster
	client *lookupclient.Client

	mu      sync.Mutex
	started []placement.Epoch
}

func withOffers(t *testing.T, f func(*testing.T, *offerCluster)) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, cluster *raftnodetest.Cluster) {
		c := &offerCluster{Cluster: cluster}
		for cluster.Save().Cluster.FeatureLevel < fsm.OfferLevel {
			time.Sleep(100 * time.Millisecond)
		}
		activate := func(_ context.Context, a *lookupclient.Activation) error {
			c.mu.Lock()
			c.started = append(c.started, a.Epoch)
			c.mu.Unlock()
			takes, err := time.ParseDuration(a.Identity.Key)
			time.Sleep(takes)
			return err
		}
		var stop func()
		c.client, stop = nodetest.JoinWithKinds(t, cluster, cluster.Network.Host("m1").Dial, map[string]lookupclient.Kind{"file": {Activate: activate}})
		defer stop()
		f(t, c)
	})
}

// history returns the events of an identity, and the number of log entries that they are in.
func (c *offerCluster) history(t *testing.T, key string) (types string, entries int) {
	h, err := apiv1.NewPlacementsClient(c.Dial("reader", c.Leader(nil))).History(t.Context(), &apiv1.HistoryRequest{Kind: "file", Key: key})
	if err != nil {
		t.Fatal(err)
	}
	var list []apiv1.PlacementEvent_Type
	var indexes []uint64
	for _, e := range h.Events {
		list, indexes = append(list, e.Type), append(indexes, e.Index)
	}
	return fmt.Sprint(list), len(slices.Compact(indexes))
}

func TestOffer_Commits(t *testing.T) {
	withOffers(t, func(t *testing.T, c *offerCluster) {
		for _, tt := range []struct {
			key, events string
			entries     int
			err         error
		}{
			{"90ms", "[PLACED SETTLED]", 1, nil},
			{"110ms", "[PLACED SETTLED]", 2, nil},
			{"fails", "[PLACED FAILED]", 2, lookupclient.ErrNoMember},
		} {
			c.started = nil
			if _, created, err := c.client.Place(t.Context(), nodetest.File(tt.key)); !errors.Is(err, tt.err) || created != (err == nil) {
				t.Errorf("%s: got created %t and error %v, want error %v", tt.key, created, err, tt.err)
			}
			if events, entries := c.history(t, tt.key); events != tt.events || entries != tt.entries || len(c.started) != 1 {
				t.Errorf("%s: got %s in %d entries after %d activations, want %s in %d after 1", tt.key, events, entries, len(c.started), tt.events, tt.entries)
			}
		}
		nodetest.PlaceAll(t, c.client, []placement.Identity{nodetest.File("1ms"), nodetest.File("1s")})
		if _, entries := c.history(t, "1ms"); entries != 1 {
			t.Errorf("an item of PlaceAll took %d entries, want 1", entries)
		}
	})
}

// An activation that is in progress continues if the member reconnects, and starts again with a higher
// epoch if the leader changes.
func TestOffer_Interrupted(t *testing.T) {
	for name, tt := range map[string]struct {
		interrupt   func(*testing.T, *offerCluster)
		activations int
	}{
		"stream breaks": {func(_ *testing.T, c *offerCluster) { c.Network.Reset("m1") }, 1},
		"leader stops":  {func(_ *testing.T, c *offerCluster) { c.Leader(nil).Kill() }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withOffers(t, func(t *testing.T, c *offerCluster) {
				time.Sleep(15 * time.Second) // the client discovers the other servers
				var wg sync.WaitGroup
				defer wg.Wait()
				wg.Go(func() {
					time.Sleep(20 * time.Millisecond)
					tt.interrupt(t, c)
				})
				p, created, err := c.client.Place(t.Context(), nodetest.File("80ms"))
				if err != nil || !created {
					t.Fatalf("got created %t and error %v, want a new placement", created, err)
				}
				if n := len(c.started); n != tt.activations || !slices.IsSorted(c.started) || c.started[n-1] != p.Epoch {
					t.Errorf("got activations with epochs %v, want %d that ascend to %d", c.started, tt.activations, p.Epoch)
				}
			})
		})
	}
}

// O4: the activation of an open offer does not survive a remove or a block.
func TestOffer_Evicted(t *testing.T) {
	id := nodetest.File("60ms")
	for name, evict := range map[string]func(context.Context, *lookupclient.Client) error{
		"remove": func(ctx context.Context, c *lookupclient.Client) error { return c.Remove(ctx, id, 0, nil) },
		"block": func(ctx context.Context, c *lookupclient.Client) error {
			blocks := apiv1.NewBlocksClient(c.Conn())
			_, blockErr := blocks.Block(ctx, &apiv1.BlockRequest{Kind: id.Kind, Key: id.Key})
			_, err := blocks.Unblock(ctx, &apiv1.UnblockRequest{Kind: id.Kind, Key: id.Key})
			return errors.Join(blockErr, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOffers(t, func(t *testing.T, c *offerCluster) {
				var wg sync.WaitGroup
				wg.Go(func() { _, _, _ = c.client.Place(t.Context(), id) }) // the block may fail it
				time.Sleep(20 * time.Millisecond)
				if err := evict(t.Context(), c.client); err != nil {
					t.Error(err)
				}
				wg.Wait()
				p, _, err := c.client.Place(t.Context(), id)
				if err != nil || p.Epoch <= c.started[0] {
					t.Errorf("got epoch %d and error %v, want an epoch above the first of %v", p.Epoch, err, c.started)
				}
			})
		})
	}
}
