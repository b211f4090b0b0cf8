package differential

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	testpb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/testseed"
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
	ctx, cancel := context.WithTimeout(ctx, waitMax)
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

func testGRPC(t *testing.T, c *cluster) {
	client, l := c.client(t), listen(t)
	member, err := client.Join(t.Context(), lookupclient.MemberConfig{
		Name: "grpc", Address: l.Addr().String(), Kinds: map[string]lookupclient.Kind{"rpc": {Serial: true}},
	})
	check(t, err)
	defer member.Close()
	// The interceptors leave a call alone unless it comes from a router.
	server := grpc.NewServer(grpc.UnaryInterceptor(grpcroute.UnaryInterceptor(member)), grpc.StreamInterceptor(grpcroute.StreamInterceptor(member)))
	testpb.RegisterTestServiceServer(server, grpcService{})
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
	bare, err := grpc.NewClient(l.Addr().String(), plaintext)
	check(t, err)
	defer bare.Close()
	router := grpcroute.NewRouter(client, plaintext)
	defer router.Close()

	id := placement.Identity{Kind: "rpc", Key: "7"}
	g := generator{rand.New(rand.NewPCG(testseed.Get(t), 0))}
	for i := range 100 {
		call := grpcCall{stream: g.oneIn(2), compress: g.oneIn(4), size: min(g.size(), 1<<20)}
		call.code = pick(g, codes.OK, codes.Code(g.IntN(17)))
		want := call.send(t.Context(), bare)
		want["handler runs"] = "1"
		if diff := differences(call.send(t.Context(), router.Conn(id)), want, nil); diff != "" {
			t.Errorf("%+v:\n%s", call, diff)
		}
		if i%10 == 0 { // the next call meets a graceful stop
			check(t, member.Do(t.Context(), id, 0, func(_ context.Context, a *lookupclient.Activation) error {
				a.Stop()
				return nil
			}))
		}
	}
}
