package nodetest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// DialTCP returns a gRPC connection to one server.
func DialTCP(t *testing.T, address string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// DialStrict connects with the default limits of gRPC in other languages: 8 KiB of metadata and,
// as in Go, 4 MiB a message. The caller closes it.
func DialStrict(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+s.Node.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(c.Network.Host("client").Dial), grpc.WithMaxHeaderListSize(8<<10))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// LockClients returns clients for the session and lock services of one server.
func LockClients(c *raftnodetest.Cluster, s *raftnodetest.Server) (apiv1.SessionsClient, apiv1.LocksClient) {
	conn := c.Dial("client", s)
	return apiv1.NewSessionsClient(conn), apiv1.NewLocksClient(conn)
}

// EachMethod calls f for each RPC of the API.
func EachMethod(f func(protoreflect.MethodDescriptor)) {
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	for i := range services.Len() {
		for k := range services.Get(i).Methods().Len() {
			f(services.Get(i).Methods().Get(k))
		}
	}
}

// InvokeAny calls a method of any shape with one request, and returns its first response.
func InvokeAny(conn *grpc.ClientConn, method protoreflect.MethodDescriptor, req proto.Message) (*dynamicpb.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	fullName := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, fullName)
	if err != nil {
		return nil, err
	}
	_ = stream.SendMsg(req) // RecvMsg returns the error
	resp := dynamicpb.NewMessage(method.Output())
	return resp, stream.RecvMsg(resp)
}

// OpenWatch opens an event stream on a server.
func OpenWatch(
	t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, req *apiv1.WatchRequest,
) grpc.ServerStreamingClient[apiv1.WatchResponse] {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	t.Cleanup(cancel)
	stream, err := apiv1.NewPlacementsClient(c.Dial("client", s)).Watch(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// RecvWatch returns the next message of an event stream.
func RecvWatch(t *testing.T, stream grpc.ServerStreamingClient[apiv1.WatchResponse]) *apiv1.WatchResponse {
	t.Helper()
	m, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Reason returns the reason of an API error, or "" if it has none.
func Reason(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}

// WantReason checks that err has the reason, and that its message contains text.
func WantReason(t *testing.T, what string, err error, reason apiv1.Reason, text string) {
	t.Helper()
	if got, _, _ := apiv1.ReasonOf(err); got != reason || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s: got %v, want %s with %q", what, err, reason, text)
	}
}
