package api_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestForward_ReportsForwarder(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		// The public port ignores a caller's claim to be a server.
		ctx = metadata.AppendToOutgoingContext(ctx, "berth-forwarded-by", "impostor")
		api := apiv1.NewPlacementsClient(c.Dial("client", f))
		placed, err := api.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"})
		if err != nil || placed.Read.ForwardedBy != f.Name || placed.Read.ServedBy != l.Name {
			t.Errorf("place: got %v, %v, want it forwarded by %s to %s", placed, err, f.Name, l.Name)
		}
		found, err := api.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: "a"})
		if err != nil || found.Read.ForwardedBy != "" || found.Read.ServedBy != f.Name || found.Read.Role != apiv1.Role_FOLLOWER || found.Read.Index < placed.Read.Index {
			t.Errorf("lookup: got %v, %v, want a local read on %s that includes the placement", found, err, f.Name)
		}
		status, err := apiv1.NewClusterClient(c.Dial("client", l)).Status(ctx, &apiv1.StatusRequest{})
		if err != nil || status.Read.ForwardedBy != "" {
			t.Errorf("status by the leader: got %v, %v, want no forwarding", status.GetRead(), err)
		}
	})
}

// The leader's machine disappears without closing its connections. A follower that is waiting for
// its response retries with the next leader.
func TestForward_RetriesAtNextLeader(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		place, look := apiv1.NewPlacementsClient(c.Dial("client", f)), apiv1.NewPlacementsClient(c.Dial("client", f))
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := place.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "before"}); err != nil {
			t.Fatal(err)
		}
		l.Isolate(true)
		begin := time.Now()
		var tasks sync.WaitGroup
		tasks.Go(func() {
			if _, err := look.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: "before"}); err != nil {
				t.Errorf("lookup: %v", err)
			}
			if took := time.Since(begin); took > 2500*time.Millisecond {
				t.Errorf("the lookup took %v, want at most 2.5s", took)
			}
		})
		if _, err := place.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "after"}); err != nil {
			t.Errorf("place: %v", err)
		}
		if took := time.Since(begin); took > 2500*time.Millisecond {
			t.Errorf("the placement took %v, want at most 2.5s", took)
		}
		tasks.Wait()
	})
}

// Any server accepts a page token, and forwards the request to the server that holds the list.
func TestForward_ListPagesFromAnyServer(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		want := 40
		for i := range want {
			if _, _, err := client.Place(ctx, placement.Identity{Kind: "file", Key: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
		}
		var servers []apiv1.PlacementsClient
		for _, s := range c.Servers {
			servers = append(servers, apiv1.NewPlacementsClient(c.Dial("client", s)))
		}
		found, holder := map[string]bool{}, ""
		for page, req := 0, (&apiv1.ListRequest{PageSize: 3}); ; page++ {
			resp, err := servers[page%3].List(ctx, req)
			if err != nil {
				t.Fatalf("page %d: %v", page, err)
			}
			if page == 0 {
				holder = resp.Read.ServedBy
			}
			if by := c.Servers[page%3].Name; resp.Read.ServedBy != holder || by != holder && resp.Read.ForwardedBy != by {
				t.Errorf("page %d of %s: got %v, want it served by %s", page, by, resp.Read, holder)
			}
			for _, p := range resp.Placements {
				if found[p.Key] {
					t.Errorf("%s is on two pages", p.Key)
				}
				found[p.Key] = true
			}
			req.PageToken = resp.NextPageToken
			if req.PageToken == "" {
				break
			}
			// Later placements do not appear on later pages.
			if _, _, err := client.Place(ctx, placement.Identity{Kind: "file", Key: fmt.Sprint("later", page)}); err != nil {
				t.Fatal(err)
			}
		}
		if len(found) != want {
			t.Errorf("%d placements, want %d", len(found), want)
		}

		// If the server that holds the list is gone, the caller must start over.
		first, err := servers[0].List(ctx, &apiv1.ListRequest{PageSize: 3})
		if err != nil {
			t.Fatal(err)
		}
		c.Servers[0].Kill()
		_, err = servers[1].List(ctx, &apiv1.ListRequest{PageSize: 3, PageToken: first.NextPageToken})
		if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonIndexCompacted {
			t.Errorf("next page after its server was killed: got %v, want INDEX_COMPACTED", err)
		}
	})
}

// Two servers that each take the other for the leader must not forward a call back and forth.
func TestForward_NeverTwice(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		f := c.Others(l)[0]
		conn := peerConn(t, c, f)
		defer conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		ctx = metadata.AppendToOutgoingContext(ctx, "berth-forwarded-by", l.Name)
		begin := time.Now()
		_, place := apiv1.NewPlacementsClient(conn).Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"})
		_, batch := apiv1.NewPlacementsClient(conn).BatchPlace(ctx, &apiv1.BatchPlaceRequest{Identities: []*apiv1.Identity{{Kind: "file", Key: "a"}}})
		_, remove := apiv1.NewPlacementsClient(conn).Remove(ctx, &apiv1.RemoveRequest{Kind: "file", Key: "a"})
		_, members := apiv1.NewMembersClient(conn).ListMembers(ctx, &apiv1.ListMembersRequest{})
		_, status := apiv1.NewClusterClient(conn).Status(ctx, &apiv1.StatusRequest{})
		_, out := apiv1.NewClusterClient(conn).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: l.Name})
		_, transfer := apiv1.NewClusterClient(conn).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
		for name, err := range map[string]error{"place": place, "batch": batch, "remove": remove, "members": members, "status": status, "remove server": out, "transfer": transfer} {
			if r, _, retry := apiv1.ReasonOf(err); r != apiv1.ReasonNoLeader || retry == 0 {
				t.Errorf("%s: %v, want NO_LEADER with a retry delay", name, err)
			}
		}
		if took := time.Since(begin); took > time.Second {
			t.Errorf("the rejections took %v, want at most 1s", took)
		}

		// The leader accepts the call and reports who forwarded it.
		at := peerConn(t, c, l)
		defer at.Close()
		resp, err := apiv1.NewPlacementsClient(at).Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"})
		if err != nil || resp.Read.ForwardedBy != l.Name {
			t.Errorf("at the leader: got %v, %v, want the forwarder %s", resp, err, l.Name)
		}
	})
}

// A change that is unsafe to retry still succeeds if the leader died before the change was sent:
// the follower sends it to the next leader.
func TestForward_UnsentCallGoesToNextLeader(t *testing.T) {
	for name, change := range map[string]func(context.Context, apiv1.ClusterClient, *raftnodetest.Server) error{
		"remove": func(ctx context.Context, c apiv1.ClusterClient, gone *raftnodetest.Server) error {
			_, err := c.RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: gone.Name})
			return err
		},
		"transfer": func(ctx context.Context, c apiv1.ClusterClient, _ *raftnodetest.Server) error {
			_, err := c.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
			return err
		},
	} {
		nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, 3)
			l := c.Leader(nil)
			client := apiv1.NewClusterClient(c.Dial("client", c.Others(l)[0]))
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			// the follower is now connected to the leader
			if _, err := client.Status(ctx, &apiv1.StatusRequest{}); err != nil {
				t.Fatal(err)
			}
			var killed sync.WaitGroup
			killed.Go(l.Kill) // Kill takes longer than the next election
			time.Sleep(10 * time.Millisecond)
			if err := change(ctx, client, l); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			killed.Wait()
		})
	}
}

func TestForward_OverTCP(t *testing.T) {
	s1 := nodetest.StartTCPServer(t, "s1")
	_, _, leave := nodetest.JoinFileHost(t, nil, nil, s1.GRPCAddr())
	defer leave()
	s2 := nodetest.StartTCPServer(t, "s2", s1.RaftAddr())
	// Once a server belongs to a cluster, its calls wait until it knows the leader.
	for a := nodetest.HTTPOverTCP(t, s2).Do("POST", "/v1/placements/file/a:place", ""); ; a = nodetest.HTTPOverTCP(t, s2).Do("POST", "/v1/placements/file/a:place", "") {
		if a.Status == 503 && strings.Contains(string(a.Body), "does not belong to a cluster yet") {
			continue // each call waits for ten seconds
		}
		if nodetest.Field(a.OK(), "read", "forwardedBy") != "s2" || nodetest.Field(a.JSON(), "read", "servedBy") != "s1" {
			t.Errorf("place: got %s, want it forwarded by s2 to s1", a.Body)
		}
		break
	}
	resp, err := apiv1.NewPlacementsClient(nodetest.DialTCP(t, s2.GRPCAddr())).Remove(context.Background(), &apiv1.RemoveRequest{Kind: "file", Key: "a"})
	if err != nil || resp.Read.ForwardedBy != "s2" || resp.Read.ServedBy != "s1" {
		t.Errorf("remove: got %v, %v, want it forwarded by s2 to s1", resp, err)
	}
}

// peerConn returns a gRPC connection to a server's Raft port.
func peerConn(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+s.Name, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := c.Network.Host("client").Dial(ctx, s.Host+":7421")
			if err != nil {
				return nil, err
			}
			if _, err := conn.Write(nodetest.Handshake(1, nodetest.KindPeer, nodetest.NewServerFields(s))); err != nil {
				return nil, err
			}
			if reply, err := nodetest.ReadHandshakeReply(conn); err != nil || reply["refused"] != nil {
				return nil, fmt.Errorf("handshake: %v, %v", reply, err)
			}
			return conn, nil
		}))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}
