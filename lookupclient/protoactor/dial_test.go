package protoactor

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/asynkron/protoactor-go/remote"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/test/bufconn"
)

// dyingPeer responds to some messages of a stream, and then fails it.
type dyingPeer struct {
	remote.UnimplementedRemotingServer
	responses int
}

func (p dyingPeer) Receive(stream remote.Remoting_ReceiveServer) error {
	for range p.responses {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		if err := stream.Send(&remote.RemoteMessage{}); err != nil {
			return err
		}
	}
	return errors.New("died")
}

// protoactor-go abandons a connection whose handshake fails, and closes any other itself.
func TestOpenStream_ClosesAbandonedConnection(t *testing.T) {
	for name, c := range map[string]struct {
		peer       *dyingPeer // nil if nothing listens
		wantClosed bool
	}{
		"before the handshake": {nil, true},
		"during the handshake": {&dyingPeer{}, true},
		"after the handshake":  {&dyingPeer{responses: 1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			listener, server := bufconn.Listen(1<<16), grpc.NewServer()
			defer server.Stop()
			if c.peer == nil {
				_ = listener.Close()
			} else {
				remote.RegisterRemotingServer(server, c.peer)
				go func() { _ = server.Serve(listener) }()
			}
			config := remote.Configure("127.0.0.1", 0)
			addCleanClose(config)
			dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
			conn, err := grpc.NewClient("passthrough:///peer", append(config.DialOptions, dial)...)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()

			stream, err := remote.NewRemotingClient(conn).Receive(t.Context())
			if err == nil {
				err = stream.Send(&remote.RemoteMessage{})
			}
			for err == nil {
				_, err = stream.Recv()
			}
			if closed := conn.GetState() == connectivity.Shutdown; closed != c.wantClosed {
				t.Errorf("after %v: got closed=%t, want %t", err, closed, c.wantClosed)
			}
		})
	}
}
