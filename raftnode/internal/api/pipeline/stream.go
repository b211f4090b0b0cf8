package pipeline

import (
	"cmp"
	"context"
	"sort"
	"sync"
	"time"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/requestlimit"
)

const (
	// callsMax is how many calls of one stream may be in flight. The server declines more.
	callsMax = 1 << 16
	// expandedCallBytes estimates the memory that a call of a group takes once it is started.
	expandedCallBytes = 128
)

// stream holds the calls in flight on one stream.
type stream struct {
	*service
	transport transport
	ctx       context.Context
	tasks     sync.WaitGroup

	mu       sync.Mutex
	stopping bool                     // no more calls are started
	groups   map[uint64]*startedGroup // by ID
	inFlight int                      // calls in groups whose results are not sent yet

	sendMu   sync.Mutex
	finished bool // the handler has returned
}

// startedGroup is the calls of a group that the server has started, or one ordinary call.
type startedGroup struct {
	id      uint64
	compact bool   // the client knows all compact forms of results
	calls   []Call // by ID
	left    int    // calls whose results are not sent yet; guarded by stream.mu
	charge  *messageCharge
}

// messageCharge is the part of the byte budget that a message holds until its last call finishes.
type messageCharge struct {
	requestlimit.CallReservation
	holders int // guarded by stream.mu
}

func (m *messageCharge) releaseLocked() {
	m.holders--
	if m.holders == 0 {
		m.Release()
	}
}

// finish waits for the calls in flight, and starts no more.
//
// Invariant: the stream ends with status OK only after every started call has sent its result.
func (s *stream) finish() {
	s.mu.Lock()
	s.stopping = true
	s.mu.Unlock()
	s.tasks.Wait()
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	s.finished = true
}

// send blocks while the client does not read. That stops new calls too, at callsMax.
func (s *stream) send(m *apiv1.ResultBatch) {
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	if !s.finished {
		_ = s.transport.Send(m) // after an error the stream is broken, and receive fails
	}
}

// start starts calls of one message, whose decoded form takes cost bytes.
func (s *stream) start(arrivals []arrival, arrived time.Time, cost int) error {
	if len(arrivals) == 0 {
		return nil
	}
	calls := make([]Call, len(arrivals))
	for i, a := range arrivals {
		calls[i].init(a, arrived)
		if a.group.Compact() {
			cost += expandedCallBytes
		}
	}
	charge := &messageCharge{CallReservation: s.Memory.ReserveCall(s.ctx), holders: 1}
	overBudget := charge.GrowTo(cost) != nil
	var declined []*apiv1.CallResult
	var batches []*Batch
	var err error

	s.mu.Lock()
	for len(calls) > 0 {
		from, n := arrivals[0].group, 1
		for n < len(arrivals) && arrivals[n].group == from {
			n++
		}
		g := &startedGroup{id: from.Common.Id, compact: from.Compact(), calls: calls[:n], left: n, charge: charge}
		arrivals, calls = arrivals[n:], calls[n:]
		if s.groups[g.id] != nil {
			err = apimsg.Invalid("call ID %d is already in use on this stream", g.id)
			break
		}
		if g.calls[0].request == nil || overBudget || s.stopping || s.inFlight+n > callsMax {
			for i := range g.calls {
				declined = append(declined, &apiv1.CallResult{Id: g.calls[i].Message.Id, Declined: true})
			}
			continue
		}
		batches = s.startLocked(g, batches)
	}
	for _, b := range batches {
		s.tasks.Add(1)
		s.workers.Go(func() {
			defer s.tasks.Done()
			b.run()
		})
	}
	charge.releaseLocked()
	s.mu.Unlock()

	if len(declined) > 0 {
		s.send(&apiv1.ResultBatch{Results: declined})
	}
	return err
}

// startLocked detaches each call of a group, or adds it to batches.
func (s *stream) startLocked(g *startedGroup, batches []*Batch) []*Batch {
	s.groups[g.id], s.inFlight = g, s.inFlight+len(g.calls)
	g.charge.holders++
	for i := range g.calls {
		c := &g.calls[i]
		c.group = g
		s.startSpan(c)
		if c.batchable() {
			batches = addToBatch(batches, s, c)
		} else {
			s.detach(c, nil)
		}
	}
	return batches
}

func (s *stream) cancel(ids []uint64) {
	if len(ids) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		groupID, _ := callgroup.Split(id)
		g := cmp.Or(s.groups[id], s.groups[groupID])
		if g == nil {
			continue
		}
		if i, ok := sort.Find(len(g.calls), func(i int) int { return cmp.Compare(id, g.calls[i].Message.Id) }); ok {
			g.calls[i].cancelLocked()
		}
	}
}

// respond sends the message with the results of calls. They have one method, arrived together, and
// all ended with err.
func (s *stream) respond(m *apiv1.ResultBatch, err error, calls ...*Call) {
	s.Observe(calls[0].method, err, time.Since(calls[0].arrived), len(calls))
	s.Guard.Refused(s.ctx, calls[0].method, err)
	// The calls count as in flight until it is their turn to be sent, but not longer: the client may
	// reuse an ID as soon as it has the result.
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	s.mu.Lock()
	s.inFlight -= len(calls)
	for _, c := range calls {
		c.group.left--
		if c.group.left == 0 {
			delete(s.groups, c.group.id)
			c.group.charge.releaseLocked()
		}
	}
	s.mu.Unlock()
	_ = s.transport.Send(m) // see send
}
