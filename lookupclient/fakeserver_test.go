package lookupclient_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// answer is a fake server's Lookup handler.
type answer func(context.Context, *apiv1.LookupRequest) (*apiv1.LookupResponse, error)

// teller is a fake server that serves lookups with a test's handler, and records its calls.
type teller struct {
	apiv1.UnimplementedPlacementsServer
	answer answer

	mu     sync.Mutex
	asked  []*apiv1.LookupRequest
	at     time.Time // time of the first lookup
	placed int
	takes  time.Duration // duration of Place

	apiv1.UnimplementedClusterServer
	servers func() *apiv1.Servers // the result of Discover; nil if unimplemented
	stop    func()                // stops the server

	tell func(*apiv1.WatchRequest, grpc.ServerStreamingServer[apiv1.WatchResponse]) error // the Watch handler; nil sends nothing
}

// Discover returns the server list as a server of cluster "c".
func (s *teller) Discover(ctx context.Context, _ *apiv1.DiscoverRequest) (*apiv1.DiscoverResponse, error) {
	if s.servers == nil {
		return nil, status.Error(codes.Unimplemented, "no discovery")
	}
	_ = grpc.SetHeader(ctx, metadata.Pairs(apiv1.ClusterHeader, "c"))
	return &apiv1.DiscoverResponse{Servers: s.servers()}, nil
}

// forget replaces the handler and clears the recorded calls.
func (s *teller) forget(a answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer, s.asked, s.at = a, nil, time.Time{}
}

func (s *teller) Lookup(ctx context.Context, req *apiv1.LookupRequest) (*apiv1.LookupResponse, error) {
	s.mu.Lock()
	if len(s.asked) == 0 {
		s.at = time.Now()
	}
	s.asked = append(s.asked, proto.Clone(req).(*apiv1.LookupRequest))
	a := s.answer
	s.mu.Unlock()
	return a(ctx, req)
}

// times returns the numbers of Lookup and Place calls.
func (s *teller) times() (asked, placed int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.asked), s.placed
}

// times sums the calls of all servers.
func times(servers []*teller) (asked, placed int) {
	for _, s := range servers {
		a, p := s.times()
		asked, placed = asked+a, placed+p
	}
	return asked, placed
}

// Place takes a fixed time, even if the call is canceled.
func (s *teller) Place(context.Context, *apiv1.PlaceRequest) (*apiv1.PlaceResponse, error) {
	s.mu.Lock()
	s.placed++
	takes := s.takes
	s.mu.Unlock()
	time.Sleep(takes)
	return &apiv1.PlaceResponse{Placement: &apiv1.Placement{Kind: "cart", Key: "1", Epoch: 1}, Read: &apiv1.Read{}}, nil
}

func found(by string, after time.Duration) answer {
	return func(ctx context.Context, req *apiv1.LookupRequest) (*apiv1.LookupResponse, error) {
		select {
		case <-time.After(after):
			return &apiv1.LookupResponse{Placement: &apiv1.Placement{Kind: req.Kind, Key: req.Key, Epoch: 7}, Read: &apiv1.Read{ServedBy: by, Level: apiv1.Level_LEASED}}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func refused(why apiv1.Reason, after time.Duration) answer {
	return func(context.Context, *apiv1.LookupRequest) (*apiv1.LookupResponse, error) {
		time.Sleep(after)
		return nil, apiv1.Status(why, "x", nil, 0).Err()
	}
}

// told runs f with a client of fake servers, one for each of answers.
func told(t *testing.T, change func(*lookupclient.Config), answers []answer, f func(t *testing.T, c *lookupclient.Client, servers []*teller)) {
	t.Helper()
	toldWith(t, nil, change, answers, f)
}

// toldWith is like told, but the servers also serve health, unless it is nil.
func toldWith(t *testing.T, health healthpb.HealthServer, change func(*lookupclient.Config), answers []answer, f func(t *testing.T, c *lookupclient.Client, servers []*teller)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		network := raftnodetest.NewNetwork()
		config := lookupclient.Config{Dial: network.Host("client").Dial}
		var servers []*teller
		for i, answer := range answers {
			host := fmt.Sprint("s", i+1)
			l, err := network.Host(host).Listen(host + ":7420")
			if err != nil {
				t.Fatal(err)
			}
			server := grpc.NewServer()
			s := &teller{answer: answer, stop: server.Stop}
			apiv1.RegisterPlacementsServer(server, s)
			apiv1.RegisterClusterServer(server, s)
			if health != nil {
				healthpb.RegisterHealthServer(server, health)
			}
			go func() { _ = server.Serve(l) }()
			defer server.Stop()
			servers, config.Servers = append(servers, s), append(config.Servers, host+":7420")
		}
		if change != nil {
			change(&config)
		}
		c, err := lookupclient.Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		f(t, c, servers)
	})
}

// connectAll makes lookups until each server has received one. A client connects on first use.
func connectAll(t *testing.T, c *lookupclient.Client, servers []*teller) {
	t.Helper()
	for range 100 {
		_, _ = c.Lookup(context.Background(), cart(0))
		all := true
		for _, s := range servers {
			asked, _ := s.times()
			all = all && asked > 0
		}
		if all {
			return
		}
		time.Sleep(time.Millisecond) // a connection may still be being established
	}
	t.Fatal("a server received none of 100 lookups")
}

// Watch runs the test's handler, if there is one.
func (s *teller) Watch(req *apiv1.WatchRequest, stream grpc.ServerStreamingServer[apiv1.WatchResponse]) error {
	if s.tell != nil {
		return s.tell(req, stream)
	}
	<-stream.Context().Done()
	return stream.Context().Err()
}
