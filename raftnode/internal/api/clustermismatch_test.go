package api_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// Every response names its cluster, and a call that expects another cluster is rejected before it
// has any effect.
func TestClusterMismatch_RejectsEveryCall(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		cluster := c.Leader(nil).Node.Cluster()
		for _, s := range c.Servers {
			conn := c.Dial("client", s)
			placements, servers := apiv1.NewPlacementsClient(conn), apiv1.NewClusterClient(conn)
			var header metadata.MD
			calls := map[string]func(context.Context) error{
				"lookup": func(ctx context.Context) error {
					_, err := placements.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: "a"}, grpc.Header(&header))
					return err
				},
				"place": func(ctx context.Context) error {
					_, err := placements.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"}, grpc.Header(&header))
					return err
				},
				"status": func(ctx context.Context) error {
					_, err := servers.Status(ctx, &apiv1.StatusRequest{}, grpc.Header(&header))
					return err
				},
				"server status": func(ctx context.Context) error {
					_, err := servers.ServerStatus(ctx, &apiv1.ServerStatusRequest{}, grpc.Header(&header))
					return err
				},
				"save": func(ctx context.Context) error {
					stream, err := apiv1.NewSnapshotsClient(conn).Save(ctx, &apiv1.SaveRequest{})
					if err == nil {
						_, err = stream.Recv()
						header, _ = stream.Header()
					}
					return err
				},
				"session": func(ctx context.Context) error {
					stream, err := apiv1.NewMembersClient(conn).Session(ctx)
					if err != nil {
						return err
					}
					_ = stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{
						Member: &apiv1.Member{Name: "m2", Address: "m2:1", Kinds: []string{"file"}}, Retry: &apiv1.Retry{RequestId: ""},
					}}})
					_, err = stream.Recv()
					header, _ = stream.Header()
					return err
				},
			}
			for name, call := range calls {
				for _, expected := range []string{"", cluster, "another"} {
					ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
					if expected != "" {
						ctx = metadata.AppendToOutgoingContext(ctx, apiv1.ClusterHeader, expected)
					}
					err := call(ctx)
					cancel()
					r, data, _ := apiv1.ReasonOf(err)
					if refused := r == apiv1.ReasonClusterMismatch; refused != (expected == "another") || refused && data["cluster"] != cluster {
						t.Errorf("%s at %s, expecting %q: got %v, %v, want CLUSTER_MISMATCH only for another cluster", name, s.Name, expected, err, data)
					}
					if got := header.Get(apiv1.ClusterHeader); len(got) != 1 || got[0] != cluster {
						t.Errorf("%s at %s, expecting %q: got cluster header %q, want %s", name, s.Name, expected, got, cluster)
					}
				}
			}

			w := nodetest.HTTP(t, c, s)
			key := "/v1/placements/file/" + s.Name
			w.Do("POST", key+":place", "", "Berth-Cluster", "another").WantError(400, apiv1.ReasonClusterMismatch)
			w.Get(key).WantError(404, apiv1.ReasonNotPlaced) // nothing was placed
			w.Do("GET", "/v1/snapshot", "", "Berth-Cluster", "another").WantError(400, apiv1.ReasonClusterMismatch)
			a := w.Do("POST", key+":place", "", "Berth-Cluster", cluster)
			a.OK()
			if got := a.Header.Get("Berth-Cluster"); got != cluster {
				t.Errorf("HTTP at %s: got cluster header %q, want %s", s.Name, got, cluster)
			}
			if a := w.Do("GET", "/livez", "", "Berth-Cluster", "another"); a.Status != 200 {
				t.Errorf("/livez: got %d %s, want 200", a.Status, a.Body)
			}
		}
	})
}
