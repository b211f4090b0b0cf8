package grpcroute_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/grpcroute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }

func cart(key string) placement.Identity { return placement.Identity{Kind: "cart", Key: key} }

var plaintext = grpc.WithTransportCredentials(insecure.NewCredentials())

// service is a cluster with two members, m0 and m1, that serve gRPC over loopback.
type service struct {
	client    *lookupclient.Client
	router    *grpcroute.Router
	servers   map[placement.MemberID]*grpc.Server
	addresses map[placement.MemberID]string
	handled   atomic.Int64
	action    atomic.Pointer[func(ctx context.Context) error] // runs in each handler
	gone      atomic.Pointer[func(lookupclient.Placement)]    // runs before each retry
}

func newService(t *testing.T) *service {
	t.Parallel()
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	s := &service{servers: map[placement.MemberID]*grpc.Server{}, addresses: map[placement.MemberID]string{}}
	s.do(func(context.Context) error { return nil })
	config := cluster.Config("caller")
	config.Cache, config.Hooks.Gone = 1000, func(p lookupclient.Placement) {
		if f := s.gone.Load(); f != nil {
			(*f)(p)
		}
	}
	var err error
	if s.client, err = lookupclient.Open(config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.client.Close() })
	s.router = s.newRouter(t)
	for _, name := range []placement.MemberID{"m0", "m1"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		m := cluster.Join(lookupclient.MemberConfig{Name: name, Address: l.Addr().String(), Kinds: map[string]lookupclient.Kind{"cart": {}, "wallet": {Serial: true}}})
		server := grpc.NewServer(grpc.ChainUnaryInterceptor(grpcroute.UnaryInterceptor(m)), grpc.ChainStreamInterceptor(grpcroute.StreamInterceptor(m)))
		pb.RegisterTestServiceServer(server, &handlers{service: s, name: name})
		go func() { _ = server.Serve(l) }()
		t.Cleanup(server.Stop)
		s.servers[name], s.addresses[name] = server, l.Addr().String()
	}
	return s
}

func (s *service) newRouter(t *testing.T, options ...grpc.DialOption) *grpcroute.Router {
	r := grpcroute.NewRouter(s.client, append(options, plaintext)...)
	t.Cleanup(func() { _ = r.Close() })
	return r
}

// do sets what the handlers do, and resets their count.
func (s *service) do(action func(ctx context.Context) error) {
	s.action.Store(&action)
	s.handled.Store(0)
}

// place places a cart, and returns its placement and the other member.
func (s *service) place(t *testing.T, key string) (lookupclient.Placement, placement.MemberID) {
	t.Helper()
	p, _, err := s.client.Place(t.Context(), cart(key))
	if err != nil {
		t.Fatal(err)
	}
	return p, map[placement.MemberID]placement.MemberID{"m0": "m1", "m1": "m0"}[p.Member]
}

func (s *service) dial(t *testing.T, member placement.MemberID) *grpc.ClientConn {
	conn, err := grpc.NewClient(s.addresses[member], plaintext)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// handlers respond with the member's name, the key and the request's payload.
type handlers struct {
	pb.UnimplementedTestServiceServer
	*service
	name placement.MemberID
}

func (h *handlers) respond(ctx context.Context, in *pb.Payload) (*pb.Payload, error) {
	a, err := grpcroute.Activation(ctx)
	if err != nil {
		return nil, err
	}
	h.handled.Add(1)
	return &pb.Payload{Body: fmt.Appendf(nil, "%s:%s:%s", h.name, a.Identity.Key, in.GetBody())}, (*h.action.Load())(ctx)
}

func (h *handlers) UnaryCall(ctx context.Context, req *pb.SimpleRequest) (*pb.SimpleResponse, error) {
	out, err := h.respond(ctx, req.Payload)
	return &pb.SimpleResponse{Payload: out}, err
}

func (h *handlers) FullDuplexCall(stream pb.TestService_FullDuplexCallServer) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	out, err := h.respond(stream.Context(), req.Payload)
	if err != nil {
		return err
	}
	return stream.Send(&pb.StreamingOutputCallResponse{Payload: out})
}

// call sends the payload x, and returns the response.
type call func(ctx context.Context, conn grpc.ClientConnInterface) (string, error)

func unary(ctx context.Context, conn grpc.ClientConnInterface) (string, error) {
	resp, err := pb.NewTestServiceClient(conn).UnaryCall(ctx, &pb.SimpleRequest{Payload: &pb.Payload{Body: []byte("x")}}, grpc.WaitForReady(true))
	return string(resp.GetPayload().GetBody()), err
}

func streaming(ctx context.Context, conn grpc.ClientConnInterface) (string, error) {
	stream, err := pb.NewTestServiceClient(conn).FullDuplexCall(ctx)
	if err != nil {
		return "", err
	}
	_ = stream.Send(&pb.StreamingOutputCallRequest{Payload: &pb.Payload{Body: []byte("x")}}) // Recv returns the error
	resp, err := stream.Recv()
	if err != nil {
		return "", err
	}
	if _, err := stream.Recv(); err != io.EOF {
		return "", fmt.Errorf("the stream ended with %v", err)
	}
	return string(resp.Payload.Body), nil
}

// both runs a test with unary calls and with streams.
func both(t *testing.T, test func(t *testing.T, s *service, call call)) {
	t.Parallel()
	t.Run("unary", func(t *testing.T) { test(t, newService(t), unary) })
	t.Run("stream", func(t *testing.T) { test(t, newService(t), streaming) })
}

func TestKeys(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		// The router replaces routing metadata that is already in the context.
		ctx := metadata.AppendToOutgoingContext(t.Context(), "berth-route", "cart/other;epoch=1")
		for _, key := range []string{"42", "..", "a/b", " a, b ", "%2F", "100%", "ü\u2028世", strings.Repeat("é", 256)} {
			got, err := call(ctx, s.router.Conn(cart(key)))
			if p, _ := s.place(t, key); err != nil || got != fmt.Sprintf("%s:%s:x", p.Member, key) {
				t.Errorf("%q: got %q, %v; want a response from the owner %s", key, got, err, p.Member)
			}
		}
		_, err := call(ctx, s.router.Conn(cart("a\nb")))
		if !errors.Is(err, grpcroute.ErrInvalid) || !errors.Is(err, grpcroute.ErrNotHandled) || status.Code(err) != codes.InvalidArgument {
			t.Errorf("invalid key: %v, want ErrInvalid and ErrNotHandled", err)
		}
		_ = s.router.Close()
		if _, err = call(ctx, s.router.Conn(cart("42"))); !errors.Is(err, lookupclient.ErrClosed) || !errors.Is(err, grpcroute.ErrNotHandled) {
			t.Errorf("closed router: %v, want ErrClosed and ErrNotHandled", err)
		}
	})
}

// The identity moves after it was resolved, so the previous owner rejects the call.
func TestRetry_Moved(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		p, other := s.place(t, "1")
		router := s.newRouter(t, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if address == p.Address {
				if _, err := s.client.Move(ctx, lookupclient.MoveRequest{Identity: cart("1"), To: other}); err != nil {
					return nil, err
				}
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}))
		if got, err := call(t.Context(), router.Conn(cart("1"))); err != nil || got != string(other)+":1:x" || s.handled.Load() != 1 {
			t.Errorf("got %q, %v, handled %d times; want one response from the new owner", got, err, s.handled.Load())
		}
	})
}

func TestRetry_NoConnection(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		p, other := s.place(t, "1")
		router := s.newRouter(t, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if address == p.Address {
				return nil, errors.New("connection refused")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}))
		ctx, cancel := context.WithCancel(t.Context())
		s.gone.Store(new(func(lookupclient.Placement) { cancel() }))
		if _, err := call(ctx, router.Conn(cart("1"))); !errors.Is(err, grpcroute.ErrNotHandled) || status.Code(err) != codes.Canceled {
			t.Errorf("canceled: %v, want Canceled and ErrNotHandled", err)
		}
		s.gone.Store(new(func(lookupclient.Placement) {
			if _, err := s.client.Move(t.Context(), lookupclient.MoveRequest{Identity: cart("1"), To: other}); err != nil {
				t.Error(err)
			}
		}))
		if got, err := call(t.Context(), router.Conn(cart("1"))); err != nil || got != string(other)+":1:x" || s.handled.Load() != 1 {
			t.Errorf("got %q, %v, handled %d times; want one response from the new owner", got, err, s.handled.Load())
		}
	})
}

// visibleAttempt returns the attempt ID if a handler can see it, and otherwise a guess.
func visibleAttempt(ctx context.Context) string {
	_, attempt, _ := strings.Cut(strings.Join(metadata.ValueFromIncomingContext(ctx, "berth-route"), ""), "attempt=")
	return cmp.Or(attempt, "1")
}

// A call whose handler started is never made again, even under a retry policy of gRPC.
func TestNoRetry(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		router := s.newRouter(t, grpc.WithDefaultServiceConfig(`{"methodConfig": [{"name": [{}], "retryPolicy":
			{"maxAttempts": 3, "initialBackoff": "0.01s", "maxBackoff": "0.01s", "backoffMultiplier": 1, "retryableStatusCodes": ["UNAVAILABLE"]}}]}`))
		inner, notInner := s.place(t, "inner")
		nested := pb.NewTestServiceClient(s.dial(t, notInner))
		p, _ := s.place(t, "connection lost")
		for _, tt := range []struct {
			name   string
			action func(ctx context.Context) error
			code   codes.Code
		}{
			{"forged marker", func(ctx context.Context) error {
				_ = grpc.SetTrailer(ctx, metadata.Pairs("berth-not-handled", visibleAttempt(ctx)))
				return status.Error(codes.Unavailable, "not handled")
			}, codes.Unavailable},
			{"nested marker", func(ctx context.Context) error {
				md := metadata.Pairs("berth-route", fmt.Sprintf("cart/inner;epoch=%d;attempt=%s", inner.Epoch, visibleAttempt(ctx)))
				var trailer metadata.MD
				_, err := nested.UnaryCall(metadata.NewOutgoingContext(ctx, md), &pb.SimpleRequest{}, grpc.Trailer(&trailer))
				_ = grpc.SetTrailer(ctx, trailer)
				return err
			}, codes.Unavailable},
			{"ErrGone", func(context.Context) error { return lookupclient.ErrGone }, codes.Unknown},
			{"panic", func(context.Context) error { panic("bug") }, codes.Internal},
			{"connection lost", func(ctx context.Context) error {
				go s.servers[p.Member].Stop()
				<-ctx.Done()
				return nil
			}, codes.Unavailable},
		} {
			s.do(tt.action)
			if _, err := call(t.Context(), router.Conn(cart(tt.name))); status.Code(err) != tt.code || errors.Is(err, grpcroute.ErrNotHandled) || s.handled.Load() != 1 {
				t.Errorf("%s: %v; handled %d times; want %v without ErrNotHandled, and 1", tt.name, err, s.handled.Load(), tt.code)
			}
		}
	})
}

func TestForgedMetadata(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		p, _ := s.place(t, "1")
		conn, epoch := s.dial(t, p.Member), fmt.Sprintf(";epoch=%d", p.Epoch)
		for _, tt := range []struct {
			routes string // one value for each word
			code   codes.Code
		}{
			{"cart/1" + epoch, codes.OK},
			{"cart/1;epoch=1", codes.Unavailable},
			{"cart/1;epoch=18446744073709551615", codes.Unavailable},
			{"cart/2" + epoch, codes.Unavailable},
			{"cart/1;epoch=0", codes.InvalidArgument},
			{"cart/1" + epoch + " cart/1" + epoch, codes.InvalidArgument},
			{"cart/1", codes.InvalidArgument},
			{"cart/1;hops=16" + epoch, codes.Aborted},
			{"", codes.FailedPrecondition}, // from Activation, in the handler
		} {
			s.handled.Store(0)
			md := metadata.MD{"berth-route": strings.Fields(tt.routes)}
			if _, err := call(metadata.NewOutgoingContext(t.Context(), md), conn); status.Code(err) != tt.code || (s.handled.Load() == 1) != (err == nil) {
				t.Errorf("%v: %v, want %v; handled %d", md, err, tt.code, s.handled.Load())
			}
		}
	})
}

// A handler calls its own identity. Only the innermost call was not handled.
func TestNestedLoop(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		var loops atomic.Int64
		s.do(func(ctx context.Context) error {
			_, err := call(ctx, s.router.Conn(cart("1")))
			if errors.Is(err, grpcroute.ErrLoop) && errors.Is(err, grpcroute.ErrNotHandled) {
				loops.Add(1)
			}
			return err
		})
		_, err := call(t.Context(), s.router.Conn(cart("1")))
		if status.Code(err) != codes.Aborted || errors.Is(err, grpcroute.ErrNotHandled) || s.handled.Load() != grpcroute.HopsMax || loops.Load() != 1 {
			t.Errorf("%v after %d calls, of which %d got ErrLoop; want Aborted after HopsMax calls, and 1", err, s.handled.Load(), loops.Load())
		}
	})
}

// A handler that never responds does not hold a caller that has canceled.
func TestCancel(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		ctx, cancel := context.WithCancel(t.Context())
		s.do(func(context.Context) error {
			cancel()
			<-t.Context().Done()
			return nil
		})
		if _, err := call(ctx, s.router.Conn(cart("1"))); status.Code(err) != codes.Canceled || errors.Is(err, grpcroute.ErrNotHandled) {
			t.Errorf("got %v, want Canceled without ErrNotHandled", err)
		}
	})
}

// Two serial identities call each other at the same time.
func TestDeadlock(t *testing.T) {
	both(t, func(t *testing.T, s *service, call call) {
		wallet := func(key string) grpc.ClientConnInterface {
			return s.router.Conn(placement.Identity{Kind: "wallet", Key: key})
		}
		payees := map[string]string{"a": "b", "b": "a"}
		var holding, tasks sync.WaitGroup
		var deadlocks atomic.Int64
		holding.Add(len(payees))
		s.do(func(ctx context.Context) error {
			a, err := grpcroute.Activation(ctx)
			if err != nil || s.handled.Load() > 2 {
				return err
			}
			holding.Done()
			holding.Wait()
			_, err = call(ctx, wallet(payees[a.Identity.Key]))
			if errors.Is(err, lookupclient.ErrDeadlock) && status.Code(err) == codes.ResourceExhausted {
				deadlocks.Add(1)
				return nil
			}
			return err
		})
		for key := range payees {
			tasks.Go(func() {
				if _, err := call(t.Context(), wallet(key)); err != nil {
					t.Error(err)
				}
			})
		}
		tasks.Wait()
		if got := deadlocks.Load(); got != 1 {
			t.Errorf("got %d deadlocks, want 1", got)
		}
	})
}
