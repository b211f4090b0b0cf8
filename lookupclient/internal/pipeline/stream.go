package pipeline

import (
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// callsMax is how many calls may be in flight on one stream. It is below the server's limit.
	callsMax = 1 << 15
	// batchBytesMax is the size at which a batch takes no more calls.
	batchBytesMax = 256 << 10
	// idleTimeout is how long a stream stays open without calls, at least. Closing it spares an
	// idle client gRPC's keepalive pings.
	idleTimeout = 4 * time.Second
	// yieldsMax bounds how often the sender yields to callers before it sends a batch.
	yieldsMax = 4
)

// stream is one stream to a server.
type stream struct {
	address   string
	observe   func(address string, batch *apiv1.ResultBatch)
	transport Transport // set before ready
	ready     atomic.Bool
	lastID    atomic.Uint64
	wake      chan struct{} // for the sender

	mu        sync.Mutex
	closed    bool
	used      bool             // a call has started since the last check for idleness
	inFlight  map[uint64]*Call // until the result arrives, even if the caller has given up
	queue     []*batch         // not sent yet, oldest first
	slowAt    time.Time        // when slowTimer fires; zero if it is stopped
	slowTimer *time.Timer      // shared, because a timer for each call would cost as much as the rest
	sending   bool             // a goroutine is in transport.Send, or about to be
}

// batch is the content of one message to the server.
type batch struct {
	encoded []byte // the calls
	ids     []uint64
	cancel  []uint64
}

func newStream(address string, observe func(string, *apiv1.ResultBatch)) *stream {
	s := &stream{address: address, observe: observe, wake: make(chan struct{}, 1), inFlight: map[uint64]*Call{}}
	s.slowTimer = time.AfterFunc(time.Hour, s.notifySlow)
	s.slowTimer.Stop()
	return s
}

// serve runs the stream until it ends. It returns nil if the stream was closed for being idle.
// interrupt must end the transport.
func (s *stream) serve(transport Transport, interrupt func()) error {
	s.transport = transport
	s.ready.Store(true)
	received, idle := make(chan struct{}), make(chan bool, 1)
	go func() {
		idle <- s.sendLoop(received)
		interrupt()
	}()
	err := s.receiveLoop()
	s.fail(err)
	close(received)
	interrupt()
	if <-idle {
		return nil
	}
	return err
}

// enqueue reports whether the stream has accepted the call.
func (s *stream) enqueue(c *Call) bool {
	s.mu.Lock()
	if s.closed || len(s.inFlight) >= callsMax {
		s.mu.Unlock()
		return false
	}
	c.alone = len(s.inFlight) == 0 && len(s.queue) == 0 && !s.sending
	s.inFlight[c.id], s.used = c, true
	if s.slowAt.IsZero() || c.slowAt.Before(s.slowAt) {
		s.armLocked(c.slowAt)
	}
	if !c.alone {
		b := s.openBatchLocked()
		b.encoded, b.ids = append(b.encoded, c.encoded...), append(b.ids, c.id)
		s.mu.Unlock()
		return true
	}
	// The server has read everything so far, so flow control cannot block the caller. Sending here
	// saves a lone caller a goroutine switch.
	s.sending = true
	s.mu.Unlock()
	s.send(c.encoded, nil)
	return true
}

func (s *stream) armLocked(at time.Time) {
	s.slowAt = at
	s.slowTimer.Reset(time.Until(at))
}

// notifySlow wakes the callers whose calls have reached their slowAt.
func (s *stream) notifySlow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, next := time.Now(), time.Time{}
	for _, c := range s.inFlight {
		switch {
		case c.slowAt.IsZero():
		case !now.Before(c.slowAt):
			c.slowAt = time.Time{}
			c.events <- false
		case next.IsZero() || c.slowAt.Before(next):
			next = c.slowAt
		}
	}
	if s.slowAt = (time.Time{}); !next.IsZero() {
		// The pause grows with the calls in flight, which bounds the share of time spent here.
		pause := time.Duration(len(s.inFlight)) * time.Microsecond
		s.armLocked(now.Add(max(pause, next.Sub(now))))
	}
}

// cancel asks the server to cancel a call.
func (s *stream) cancel(c *Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight[c.id] == c {
		b := s.openBatchLocked()
		b.cancel = append(b.cancel, c.id)
	}
}

// openBatchLocked returns the last batch of the queue, after making sure that it has room.
func (s *stream) openBatchLocked() *batch {
	if n := len(s.queue); n > 0 {
		if b := s.queue[n-1]; max(len(b.ids), len(b.cancel)) < apiv1.BatchMax && len(b.encoded) < batchBytesMax {
			return b
		}
	}
	b := &batch{}
	s.queue = append(s.queue, b)
	s.wakeSender()
	return b
}

func (s *stream) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// send sends one message. The caller has set s.sending.
func (s *stream) send(encodedCalls []byte, cancel []uint64) {
	m := &apiv1.CallBatch{Cancel: cancel}
	m.ProtoReflect().SetUnknown(encodedCalls) // the encoder copies these bytes unchanged
	_ = s.transport.Send(m)                   // after an error, receiveLoop fails
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sending = false; len(s.queue) > 0 {
		s.wakeSender()
	}
}

// sendLoop sends the queued batches until stop is closed, or until it has closed the stream for
// being idle.
func (s *stream) sendLoop(stop <-chan struct{}) (idle bool) {
	ticker := time.NewTicker(idleTimeout)
	defer ticker.Stop()
	for {
		select {
		case <-s.wake:
			if b := s.takeBatch(); b != nil {
				s.send(b.encoded, b.cancel)
			}
		case <-ticker.C:
			if s.closeIfIdle() {
				return true
			}
		case <-stop:
			return false
		}
	}
}

// takeBatch returns the batch to send, or nil.
//
// One message from the server wakes many callers, and the first to make its next call wakes the
// sender. The sender yields to the others for as long as that adds calls to the batch.
func (s *stream) takeBatch() *batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	for size, yields := 0, 0; len(s.queue) == 1 && len(s.queue[0].ids) > size && yields < yieldsMax; yields++ {
		size = len(s.queue[0].ids)
		s.mu.Unlock()
		runtime.Gosched()
		s.mu.Lock()
	}
	if len(s.queue) == 0 || s.sending {
		return nil
	}
	b := s.queue[0]
	s.queue[0], s.queue, s.sending = nil, s.queue[1:], true
	return b
}

func (s *stream) closeIfIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := !s.used && len(s.inFlight) == 0
	s.used, s.closed = false, s.closed || idle
	return idle
}

// receiveLoop delivers results until the stream ends.
func (s *stream) receiveLoop() error {
	var calls []*Call
	for {
		batch, err := s.transport.Recv()
		if err != nil {
			return err
		}
		if !wellFormed(batch.Settled) {
			return status.Error(codes.Internal, "the server sent malformed results")
		}
		s.observe(s.address, batch)
		s.mu.Lock()
		calls = calls[:0]
		for _, r := range batch.Results {
			calls = append(calls, s.takeLocked(r.Id))
		}
		for _, id := range batch.Settled.GetIds() {
			calls = append(calls, s.takeLocked(id))
		}
		s.mu.Unlock()
		for i, c := range calls {
			if c != nil && i < len(batch.Results) {
				c.finish(outcome{batch: batch, result: batch.Results[i]})
			} else if c != nil {
				c.finish(outcome{batch: batch, settled: i - len(batch.Results)})
			}
		}
	}
}

// wellFormed reports whether the lists of s, which may be nil, fit together.
func wellFormed(s *apiv1.SettledResults) bool {
	n := len(s.GetIds())
	return len(s.GetEpochs()) == n && len(s.GetTemplateIndexes()) == n && len(s.GetCreated()) == n &&
		(n == 0 || slices.Max(s.TemplateIndexes) < uint32(len(s.Templates)))
}

// takeLocked removes a call from those in flight. It returns nil if there is none with the ID.
func (s *stream) takeLocked(id uint64) *Call {
	c := s.inFlight[id]
	delete(s.inFlight, id)
	return c
}

// fail ends the calls in flight after the stream has ended with err.
func (s *stream) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.ready.Store(false)
	s.slowTimer.Stop()
	for _, b := range s.queue {
		for _, id := range b.ids {
			if c := s.takeLocked(id); c != nil {
				c.finish(outcome{err: ErrDeclined})
			}
		}
	}
	// Unless the server ended the stream with status OK, it may have applied any call that was sent.
	// The error has no reason, whatever err's is, so a write's outcome counts as unknown.
	cause := ErrDeclined
	if err != io.EOF {
		cause = status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	for _, c := range s.inFlight {
		c.finish(outcome{err: cause})
	}
	s.inFlight, s.queue = nil, nil
}
