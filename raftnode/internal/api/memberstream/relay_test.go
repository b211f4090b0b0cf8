package memberstream

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// The leader refuses the relay's stream before the first message is sent, and accepts a connection again later.
// If the relay received while it sent that message, virtual time would stop, and this test would not end.
func TestRelay_LeaderRefusesStream(t *testing.T) {
	const refusedAfter, sentAfter, redialTime = 50 * time.Millisecond, 100 * time.Millisecond, 200 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		listener := bufconn.Listen(1 << 16)
		server := grpc.NewServer()
		apiv1.RegisterMembersServer(server, respondsOnce{})
		go func() { _ = server.Serve(listener) }() // returns at Stop
		defer server.Stop()

		start := time.Now()
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			if time.Since(start) < refusedAfter {
				return connRefusingAfter(refusedAfter), nil
			}
			time.Sleep(redialTime)
			return listener.DialContext(ctx)
		}
		conn, err := grpc.NewClient("passthrough:leader",
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		base := &serving.Base{Backend: follower{leader: slowSender{conn, sentAfter}}}
		member := &waitingMember{ctx: ctx}
		if err := relay(ctx, base, cancel, "leader", member, &apiv1.FromMember{}); err != nil {
			t.Fatal(err)
		}
		if member.responses != 1 {
			t.Errorf("the member got %d responses, want 1", member.responses)
		}
	})
}

// connRefusingAfter returns a connection to a server that says after the delay that it has processed no stream.
func connRefusingAfter(delay time.Duration) net.Conn {
	client, server := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, server) }()
	go func() {
		defer server.Close()
		frames := http2.NewFramer(server, nil)
		_ = frames.WriteSettings() // the relay reports a broken connection
		time.Sleep(delay)
		_ = frames.WriteGoAway(0, http2.ErrCodeNo, nil)
	}()
	return client
}

// respondsOnce is a leader that responds to the first message, and ends the stream.
type respondsOnce struct {
	apiv1.UnimplementedMembersServer
}

func (respondsOnce) Session(stream sessionStream) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	return stream.Send(&apiv1.ToMember{})
}

// follower is the part of a server that a relay uses.
type follower struct {
	serving.Backend
	leader grpc.ClientConnInterface
}

func (follower) Self() serving.Self                              { return serving.Self{Name: "follower"} }
func (f follower) Peer(string) (grpc.ClientConnInterface, error) { return f.leader, nil }

// slowSender is a connection whose streams delay each message, as a busy scheduler can.
type slowSender struct {
	*grpc.ClientConn
	delay time.Duration
}

func (c slowSender) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := c.ClientConn.NewStream(ctx, desc, method, options...)
	return slowStream{stream, c.delay}, err
}

type slowStream struct {
	grpc.ClientStream
	delay time.Duration
}

func (s slowStream) SendMsg(msg any) error {
	time.Sleep(s.delay)
	return s.ClientStream.SendMsg(msg)
}

// waitingMember is a member that has sent its first message, and counts the responses.
type waitingMember struct {
	sessionStream
	ctx       context.Context
	responses int
}

func (m *waitingMember) Recv() (*apiv1.FromMember, error) {
	<-m.ctx.Done()
	return nil, m.ctx.Err()
}

func (m *waitingMember) Send(*apiv1.ToMember) error {
	m.responses++
	return nil
}
