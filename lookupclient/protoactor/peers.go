package protoactor

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/remote"
)

// peers tracks the requests that wait for other processes, and ends them when berth reports that
// their member is gone. protoactor-go would hold them for ten seconds while it tries to connect.
//
// Invariant: a request counts as not sent only if there was no connection to its member at any time
// since it was made. protoactor-go publishes a connection before it writes messages to it.
type peers struct {
	system *actor.ActorSystem

	mu        sync.Mutex
	byAddress map[string]*peer
}

// peer is another process.
type peer struct {
	connection chan struct{} // closed when the connection ends; nil while there is none
	endedAt    uint64        // a log index at which no member had the address, or zero
	waiting    map[*exchange]struct{}
}

// errNotSent is the result of a request that never left this process, and whose member is gone.
var errNotSent = fmt.Errorf("%w: the member is gone", actor.ErrDeadLetter)

// endRetention is how long the end of a member is kept. It far exceeds the time for which berth's
// cache can return that member's placements.
const endRetention = time.Minute

// start follows the connections of a system.
func (s *peers) start(system *actor.ActorSystem) {
	s.system, s.byAddress = system, map[string]*peer{}
	system.EventStream.Subscribe(func(event any) {
		switch e := event.(type) {
		case *remote.EndpointConnectedEvent:
			s.update(e.Address, (*peer).connect)
		case *remote.EndpointTerminatedEvent:
			s.update(e.Address, (*peer).disconnect)
		}
	})
}

// update calls change with the lock held, and keeps only the peers that have any state.
func (s *peers) update(address string, change func(*peer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.byAddress[address]
	if p == nil {
		p = &peer{waiting: map[*exchange]struct{}{}}
		s.byAddress[address] = p
	}
	change(p)
	if p.connection == nil && p.endedAt == 0 && len(p.waiting) == 0 {
		delete(s.byAddress, address)
	}
}

func (p *peer) connect() {
	if p.connection == nil {
		p.connection = make(chan struct{})
	}
	for x := range p.waiting {
		x.maybeSent = true
	}
}

func (p *peer) disconnect() {
	if p.connection != nil {
		close(p.connection)
		p.connection = nil
	}
}

// disconnection returns a channel that is closed when the connection to an address ends, or nil if
// there is no connection.
func (s *peers) disconnection(address string) (c <-chan struct{}) {
	s.update(address, func(p *peer) { c = p.connection })
	return c
}

// end records that no member had the address at a log index, and ends the requests to earlier ones.
func (s *peers) end(address string, index uint64) {
	var ended []*exchange
	s.update(address, func(p *peer) {
		p.endedAt = index
		for x := range p.waiting {
			if x.index < index {
				delete(p.waiting, x)
				x.abandoned.Store(true)
				ended = append(ended, x)
			}
		}
	})
	for _, x := range ended {
		x.wake()
	}
	time.AfterFunc(endRetention, func() {
		s.update(address, func(p *peer) {
			if p.endedAt == index {
				p.endedAt = 0
			}
		})
	})
}

// exchange is one message and its response.
type exchange struct {
	peers   *peers // nil if the receiver is in this process
	address string
	index   uint64 // a log index at which the receiver's member was alive
	future  future // nil if the member was known to be gone

	maybeSent bool // guarded by peers.mu, and constant once abandoned is set
	abandoned atomic.Bool
	futurePID atomic.Pointer[actor.PID]
}

// send sends a request to a member that was alive at a log index. The caller must call result.
func (s *peers) send(sender actor.SenderContext, pid *actor.PID, index uint64, message any, deadline time.Time) *exchange {
	x := &exchange{address: pid.Address, index: index}
	if pid.Address == s.system.Address() {
		x.future = sender.RequestFuture(pid, message, timeLeft(deadline))
		return x
	}
	s.update(x.address, func(p *peer) {
		if index >= p.endedAt {
			x.peers, x.maybeSent, p.waiting[x] = s, p.connection != nil, struct{}{}
		}
	})
	if x.peers != nil {
		x.future = sender.RequestFuture(pid, message, timeLeft(deadline))
		x.futurePID.Store(x.future.PID())
		if x.abandoned.Load() {
			x.wake()
		}
	}
	return x
}

// wake completes the future with neither a result nor an error, unless it is complete.
func (x *exchange) wake() {
	if pid := x.futurePID.Load(); pid != nil {
		x.peers.system.Root.Stop(pid)
	}
}

// result waits for the response. If the member is gone first, it returns errNotSent, or else
// [actor.ErrTimeout], because the message may have been handled.
func (x *exchange) result() (any, error) {
	if x.future == nil {
		return nil, errNotSent
	}
	response, err := x.future.Result()
	if x.peers == nil {
		return response, err
	}
	x.peers.update(x.address, func(p *peer) { delete(p.waiting, x) })
	switch {
	case response != nil || err != nil || !x.abandoned.Load():
		return response, err
	case x.maybeSent:
		return nil, actor.ErrTimeout
	}
	return nil, errNotSent
}
