package lookupclient

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// memberStream is a member's stream to the leader.
type memberStream struct {
	server        string // the server's name, or its address if it sent no name
	address       string
	relayed       bool          // the member asked the server at address for a relay
	requestedAt   time.Duration // just before the first message was sent, by the member's clock
	firstResponse *apiv1.ToMember
	inbox         chan *apiv1.ToMember
	down          chan error // receives the stream's error; has capacity 1

	conn       *grpc.ClientConn
	conns      *balancer.ConnTracker
	rpc        grpc.BidiStreamingClient[apiv1.FromMember, apiv1.ToMember]
	cancel     context.CancelFunc
	tasks      sync.WaitGroup
	lastSent   map[string]time.Duration // when each periodic message was last sent, by the member's clock
	unverified [][]*Activation          // chunks that verifyOwnership has yet to send

	mu     sync.Mutex
	outbox []*apiv1.FromMember
	signal chan struct{}
}

// receive forwards the leader's messages to the loop.
func (s *memberStream) receive(ctx context.Context) {
	for {
		msg, err := s.rpc.Recv()
		if err != nil {
			s.fail(err)
			return
		}
		select {
		case s.inbox <- msg:
		case <-ctx.Done():
			return
		}
	}
}

// transmit sends queued messages, so that the loop never blocks on the network.
func (s *memberStream) transmit(ctx context.Context) {
	for {
		s.mu.Lock()
		batch := s.outbox
		s.outbox = nil
		s.mu.Unlock()
		for _, msg := range batch {
			if err := s.rpc.Send(msg); err != nil {
				return // receive reports the error
			}
		}
		select {
		case <-s.signal:
		case <-ctx.Done():
			return
		}
	}
}

// send queues a message.
func (s *memberStream) send(msg *apiv1.FromMember) {
	s.mu.Lock()
	s.outbox = append(s.outbox, msg)
	s.mu.Unlock()
	select {
	case s.signal <- struct{}{}:
	default:
	}
}

// sendPeriodically sends msg unless a message with this name was sent within resendInterval.
// Repeats are needed because an overloaded leader does not respond.
func (s *memberStream) sendPeriodically(name string, now time.Duration, msg *apiv1.FromMember) {
	if s.due(name, now) {
		s.send(msg)
	}
}

// due reports whether the periodic message with this name is due, and if so records it as sent.
func (s *memberStream) due(name string, now time.Duration) bool {
	at, sent := s.lastSent[name]
	if sent && now < at+resendInterval {
		return false
	}
	s.lastSent[name] = now
	return true
}

func (s *memberStream) fail(err error) {
	select {
	case s.down <- err:
	default:
	}
}

// close closes the stream and waits for its goroutines.
func (s *memberStream) close() {
	s.cancel()
	s.conns.CloseAll()
	_ = s.conn.Close()
	s.tasks.Wait()
}
