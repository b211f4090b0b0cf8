package pipeline

import (
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// callsMax is how many calls may be in flight on one stream. It is below the server's limit.
	callsMax = 1 << 15
	// idleTimeout is how long a stream stays open without calls, at least. Closing it spares an
	// idle client gRPC's keepalive pings.
	idleTimeout = 4 * time.Second
	// yieldsMax bounds how often the sender yields to callers before it sends a batch.
	yieldsMax = 4
	// If a stream has had crowd calls in flight since its last sweep, a new call waits only for its
	// result, and the stream checks its context every pollInterval. Waiting for both is a large part
	// of a lookup's cost.
	crowd        = 128
	pollInterval = 5 * time.Millisecond
	// gatherMax is the size up to which a batch on a crowded stream waits for the callers that have just
	// got their results. A larger batch would keep the client and the server from working concurrently.
	gatherMax = 256
)

// stream is one stream to a server.
type stream struct {
	address string
	config  *Config
	ready   atomic.Bool
	wake    chan struct{} // for the sender
	waking  atomic.Int32  // polled calls that have their results, and whose callers have not run since

	// These are set before ready.
	transport     Transport
	acceptsGroups bool

	mu         sync.Mutex
	closed     bool
	used       bool              // a call has started since the last check for idleness
	groups     map[uint64]*group // by ID, until all results have arrived, even if callers have given up
	lastID     uint64            // of a group
	calls      int               // in flight, in all groups
	peak       int               // of calls, since the last sweep
	queue      []*batch          // not sent yet, oldest first
	groupSize  int               // the average in the last batch
	sweepAt    time.Time         // when sweepTimer fires; zero if it is stopped
	sweepTimer *time.Timer       // shared, because a timer for each call would cost as much as the rest
	polling    bool              // the next sweep is due for a polled call
	sending    bool              // a goroutine is in transport.Send, or about to be
}

func newStream(address string, config *Config) *stream {
	s := &stream{address: address, config: config, wake: make(chan struct{}, 1), groups: map[uint64]*group{}}
	s.sweepTimer = time.AfterFunc(time.Hour, s.sweep)
	s.sweepTimer.Stop()
	return s
}

// serve runs the stream until it ends. It returns nil if the stream was closed for being idle.
// first is the server's first message, and interrupt must end the transport.
func (s *stream) serve(transport Transport, first *apiv1.ResultBatch, interrupt func()) error {
	s.transport, s.acceptsGroups = transport, first.GetAcceptsGroups()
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
func (s *stream) enqueue(c *Call, timeout time.Duration) bool {
	s.mu.Lock()
	if s.closed || s.calls >= callsMax {
		s.mu.Unlock()
		return false
	}
	c.alone = s.calls == 0 && len(s.queue) == 0 && !s.sending && s.peak < crowd
	s.calls, s.used = s.calls+1, true
	s.peak = max(s.peak, s.calls)
	s.watchLocked(c)
	if !c.alone {
		b := s.openBatchLocked()
		s.addLocked(b, c, timeout)
		if b.calls == gatherMax {
			s.wakeSender()
		}
		s.mu.Unlock()
		return true
	}
	// The server has read everything so far, so flow control cannot block the caller. Sending here
	// saves a lone caller a goroutine switch, and an ordinary call costs less than a group of one.
	s.sending, s.groupSize = true, 0
	s.newGroupLocked(1).add(c)
	s.mu.Unlock()
	s.send(&apiv1.CallBatch{Calls: []*apiv1.Call{callgroup.Ordinary(c.id, c.request, timeout, s.config.Untraced)}})
	return true
}

// newGroupLocked adds an empty group to those in flight.
func (s *stream) newGroupLocked(room int) *group {
	s.lastID += callgroup.Span
	g := &group{id: s.lastID, calls: make([]*Call, 0, room)}
	s.groups[g.id] = g
	return g
}

// addLocked adds a call to a group of b.
func (s *stream) addLocked(b *batch, c *Call, timeout time.Duration) {
	g := b.groupFor(c.request)
	if g == nil {
		room := 1 + s.groupSize/(1+len(b.groups))
		g = s.newGroupLocked(room)
		g.Builder, b.groups = callgroup.NewBuilder(g.id, c.request, s.config.Untraced, room), append(b.groups, g)
	}
	g.add(c)
	b.calls, b.nameBytes = b.calls+1, b.nameBytes+g.Add(c.request, timeout)
}

// extend implements [Call.Extend].
func (s *stream) extend(c *Call, slowAt time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isInFlightLocked(c) {
		return false
	}
	c.slowAt = slowAt
	s.watchLocked(c)
	return true
}

func (s *stream) isInFlightLocked(c *Call) bool {
	id, position := callgroup.Split(c.id)
	return s.groups[id] != nil && s.groups[id].calls[position] == c
}

// watchLocked schedules the sweeps for a call whose caller is about to wait in Poll.
func (s *stream) watchLocked(c *Call) {
	c.polled = s.peak >= crowd
	if c.polled && !s.polling {
		s.polling = true
		s.sweepByLocked(time.Now().Add(pollInterval))
	}
	s.sweepByLocked(c.slowAt)
}

// sweepByLocked makes sure that there is a sweep at the given time or before it.
func (s *stream) sweepByLocked(at time.Time) {
	if s.sweepAt.IsZero() || at.Before(s.sweepAt) {
		s.sweepAt = at
		s.sweepTimer.Reset(time.Until(at))
	}
}

// sweep wakes the callers whose calls have reached their slowAt, or are polled and canceled.
func (s *stream) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, next := time.Now(), time.Time{}
	s.sweepAt, s.polling, s.peak = time.Time{}, false, s.calls
	if len(s.queue) > 0 {
		s.queue[0].due = true
		s.wakeSender()
	}
	for _, g := range s.groups {
		for _, c := range g.calls {
			switch {
			case c == nil || c.slowAt.IsZero():
			case !now.Before(c.slowAt) || (c.polled && c.ctx.Err() != nil):
				c.slowAt = time.Time{}
				c.events <- false
			default:
				s.polling = s.polling || c.polled
				if next.IsZero() || c.slowAt.Before(next) {
					next = c.slowAt
				}
			}
		}
	}
	if next.IsZero() {
		return
	}
	wait := next.Sub(now)
	if s.polling {
		wait = min(wait, pollInterval)
	}
	// The wait grows with the calls in flight, which bounds the share of time spent here.
	s.sweepByLocked(now.Add(max(wait, time.Duration(s.calls)*time.Microsecond)))
}

// cancel asks the server to cancel a call.
func (s *stream) cancel(c *Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isInFlightLocked(c) {
		b := s.openBatchLocked()
		b.cancel = append(b.cancel, c.id)
	}
}

// openBatchLocked returns the last batch of the queue, after making sure that it has room.
func (s *stream) openBatchLocked() *batch {
	if n := len(s.queue); n > 0 && !s.queue[n-1].full() {
		return s.queue[n-1]
	}
	b := &batch{}
	s.queue = append(s.queue, b)
	s.wakeSender()
	return b
}

// resumed records that the caller of a polled call has got its result.
func (s *stream) resumed() {
	if s.waking.Add(-1) == 0 {
		s.wakeSender()
	}
}

func (s *stream) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// send sends one message. The caller has set s.sending.
func (s *stream) send(m *apiv1.CallBatch) {
	_ = s.transport.Send(m) // after an error, receiveLoop fails
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = false
	if len(s.queue) > 0 {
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
				s.send(b.message(s.acceptsGroups))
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
// sender. The sender yields to the others for as long as that adds calls to the batch. That is
// not enough for a crowd, so there it waits until they have all run, or until the next sweep.
func (s *stream) takeBatch() *batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 1 && s.waking.Load() > 0 && s.queue[0].calls < gatherMax && !s.queue[0].due {
		return nil
	}
	for size, yields := 0, 0; len(s.queue) == 1 && s.queue[0].calls > size && yields < yieldsMax; yields++ {
		size = s.queue[0].calls
		s.mu.Unlock()
		runtime.Gosched()
		s.mu.Lock()
	}
	if len(s.queue) == 0 || s.sending {
		return nil
	}
	b := s.queue[0]
	s.queue[0], s.queue, s.sending = nil, s.queue[1:], true
	s.groupSize = b.calls / max(1, len(b.groups))
	return b
}

func (s *stream) closeIfIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := !s.used && s.calls == 0
	s.used, s.closed = false, s.closed || idle
	return idle
}

// delivery is a call with the place of its result in a message.
type delivery struct {
	call  *Call
	list  resultList
	index int
}

// receiveLoop delivers results until the stream ends.
func (s *stream) receiveLoop() error {
	var deliveries []delivery
	for {
		m, err := s.transport.Recv()
		if err != nil {
			return err
		}
		if !wellFormed(m) {
			return status.Error(codes.Internal, "the server sent malformed results")
		}
		s.config.Observe(s.address, m)
		deliveries = s.takeAll(deliveries[:0], m)
		for _, d := range deliveries {
			d.call.finish(outcome{batch: m, list: d.list, index: d.index})
		}
		clear(deliveries)
	}
}

// wellFormed reports whether the lists of each compact form in m fit together.
func wellFormed(m *apiv1.ResultBatch) bool {
	granted := len(m.Granted.GetIds())
	return callgroup.WellFormed(m.Settled) && len(m.Granted.GetTokens()) == granted && len(m.Granted.GetTtlsNanos()) == granted
}

// takeAll removes the calls that have a result in m from those in flight, and appends them. It
// ignores a result for any other ID.
func (s *stream) takeAll(deliveries []delivery, m *apiv1.ResultBatch) []delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	var g *group // of the previous result, and so probably of the next
	waking := int32(0)
	defer func() { s.waking.Add(waking) }()
	take := func(id uint64, list resultList, index int) {
		groupID, position := callgroup.Split(id)
		if g == nil || g.id != groupID {
			g = s.groups[groupID]
		}
		if g == nil || position >= len(g.calls) || g.calls[position] == nil {
			return
		}
		if c := g.calls[position]; c.polled && !c.slowAt.IsZero() { // its caller waits in Poll
			waking++
		}
		deliveries = append(deliveries, delivery{g.calls[position], list, index})
		g.calls[position], g.left, s.calls = nil, g.left-1, s.calls-1
		if g.left == 0 {
			delete(s.groups, g.id)
		}
	}
	for i, r := range m.Results {
		take(r.Id, inResults, i)
	}
	for i, id := range m.Settled.GetIds() {
		take(id, inSettled, i)
	}
	for i, id := range m.Granted.GetIds() {
		take(id, inGranted, i)
	}
	for i, id := range m.Released {
		take(id, inReleased, i)
	}
	return deliveries
}

// fail ends the calls in flight after the stream has ended with err.
func (s *stream) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.ready.Store(false)
	s.sweepTimer.Stop()
	for _, b := range s.queue {
		for _, g := range b.groups {
			delete(s.groups, g.id)
			g.fail(ErrDeclined)
		}
	}
	// Unless the server ended the stream with status OK, it may have applied any call that was sent.
	// The error has no reason, whatever err's is, so a write's outcome counts as unknown.
	cause := ErrDeclined
	if err != io.EOF {
		cause = status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		s.groups[id].fail(cause)
	}
	s.groups, s.queue, s.calls = nil, nil, 0
}

func (g *group) fail(err error) {
	for _, c := range g.calls {
		if c != nil {
			c.finish(outcome{err: err})
		}
	}
}
