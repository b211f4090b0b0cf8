package differential

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding/gzip"
	testpb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/grpcroute"
	"github.com/berth/berth/placement"
)

// grpcService echoes payloads, and ends each call with the status that the client asks for.
type grpcService struct {
	testpb.UnimplementedTestServiceServer
}

// beginCall records what a method saw, and sets a trailer.
func beginCall(ctx context.Context) {
	md, _ := metadata.FromIncomingContext(ctx)
	if value, ok := runs.Load(md["x-run"][0]); ok {
		r := value.(*run)
		r.started.Add(1)
		delete(md, "x-run")
		r.recordHeader("request metadata", md)
	}
	_ = grpc.SetTrailer(ctx, metadata.Pairs("sum-bin", "\x00\xff"))
}

func (grpcService) UnaryCall(ctx context.Context, req *testpb.SimpleRequest) (*testpb.SimpleResponse, error) {
	beginCall(ctx)
	_ = grpc.SetHeader(ctx, metadata.Pairs("lot", "7"))
	return &testpb.SimpleResponse{Payload: req.Payload}, status.Error(codes.Code(req.ResponseStatus.Code), errOutbid.Error())
}

func (grpcService) FullDuplexCall(s testpb.TestService_FullDuplexCallServer) error {
	beginCall(s.Context())
	req, err := s.Recv()
	if err != nil {
		return err
	}
	_ = s.Send(&testpb.StreamingOutputCallResponse{Payload: req.Payload})
	return status.Error(codes.Code(req.ResponseStatus.Code), errOutbid.Error())
}

// grpcCall describes one call.
type grpcCall struct {
	stream, compress bool
	size             int
	code             codes.Code
}

func (c grpcCall) send(ctx context.Context, conn grpc.ClientConnInterface) observation {
	r := newRun()
	runs.Store(r.id, r)
	ctx, cancel := context.WithTimeout(ctx, proctest.Timeout)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "x-run", r.id, "list", "b", "list", "a")
	var header, trailer metadata.MD
	options := []grpc.CallOption{grpc.Header(&header), grpc.Trailer(&trailer)}
	if c.compress {
		options = append(options, grpc.UseCompressor(gzip.Name))
	}
	body, result := &testpb.Payload{Body: payload[:c.size]}, &testpb.EchoStatus{Code: int32(c.code)}
	stub := testpb.NewTestServiceClient(conn)
	if !c.stream {
		reply, err := stub.UnaryCall(ctx, &testpb.SimpleRequest{Payload: body, ResponseStatus: result}, options...)
		r.record("reply", fmt.Sprint(digest(bytes.NewReader(reply.GetPayload().GetBody())), err))
	} else if s, err := stub.FullDuplexCall(ctx, options...); err == nil {
		_ = s.Send(&testpb.StreamingOutputCallRequest{Payload: body, ResponseStatus: result}) // Recv fails too
		for i := range 2 {
			reply, err := s.Recv()
			r.record(fmt.Sprint("reply ", i), fmt.Sprint(digest(bytes.NewReader(reply.GetPayload().GetBody())), err))
		}
		md, _ := s.Header()
		r.recordHeader("stream header", md)
		r.recordHeader("stream trailer", s.Trailer())
	}
	r.recordHeader("response header", header)
	r.recordHeader("response trailer", trailer)
	return r.finish()
}

var grpcIdentity = placement.Identity{Kind: "rpc", Key: "7"}

func grpcMember(i int) placement.MemberID { return placement.MemberID(fmt.Sprint("grpc-", i)) }

// grpcSite is the gRPC service with TLS: a bare server, and two members.
type grpcSite struct {
	bare, routed grpc.ClientConnInterface
	members      [2]*lookupclient.Member
}

func serveGRPC(t *testing.T, l net.Listener, options ...grpc.ServerOption) {
	server := grpc.NewServer(append(options, grpc.Creds(credentials.NewTLS(serverTLS)))...)
	testpb.RegisterTestServiceServer(server, grpcService{})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
}

func (c *cluster) startGRPC(t *testing.T) *grpcSite {
	options := []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(clientTLS)), grpc.WithAuthority("example.com")}
	l := listen(t)
	serveGRPC(t, l)
	bare, err := grpc.NewClient(l.Addr().String(), options...)
	check(t, err)
	t.Cleanup(func() { _ = bare.Close() })
	router := grpcroute.NewRouter(c.client(t), options...)
	t.Cleanup(func() { _ = router.Close() })
	s := &grpcSite{bare: bare, routed: router.Conn(grpcIdentity)}
	for i := range s.members {
		l := listen(t)
		m, err := c.client(t).Join(t.Context(), lookupclient.MemberConfig{
			Name: grpcMember(i), Address: l.Addr().String(), Kinds: map[string]lookupclient.Kind{"rpc": {Serial: true}},
		})
		check(t, err)
		t.Cleanup(m.Close)
		serveGRPC(t, l, grpc.UnaryInterceptor(grpcroute.UnaryInterceptor(m)), grpc.StreamInterceptor(grpcroute.StreamInterceptor(m)))
		s.members[i] = m
	}
	return s
}

func (g generator) unaryCall() grpcCall {
	return grpcCall{compress: g.oneIn(4), size: min(g.size(), 1<<20), code: pick(g, codes.OK, codes.Code(g.IntN(17)))}
}

func (s *grpcSite) compare(t *testing.T, call grpcCall) {
	want := call.send(t.Context(), s.bare)
	want["handler runs"] = "1"
	if diff := differences(call.send(t.Context(), s.routed), want, nil); diff != "" {
		t.Errorf("%+v:\n%s", call, diff)
	}
}

// stop makes the next call meet a graceful stop. It reports whether the identity was active.
func (s *grpcSite) stop(ctx context.Context) bool {
	return slices.ContainsFunc(s.members[:], func(m *lookupclient.Member) bool {
		err := m.Do(ctx, grpcIdentity, 0, func(_ context.Context, a *lookupclient.Activation) error {
			a.Stop()
			return nil
		})
		return err == nil
	})
}

// testGRPC compares n calls and streams. Every tenth meets a graceful stop.
func testGRPC(t *testing.T, s *grpcSite, n int) {
	g := generator{rand.New(rand.NewPCG(testseed.Get(t), 0))}
	for i := range n {
		call := g.unaryCall()
		call.stream = g.oneIn(2)
		s.compare(t, call)
		if i%10 == 0 && !s.stop(t.Context()) {
			t.Error("no member has the identity after a call")
		}
	}
}
