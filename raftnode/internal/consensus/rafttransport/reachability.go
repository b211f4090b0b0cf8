package rafttransport

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

// reachability tracks whether the heartbeats to each peer succeed. It is safe for concurrent use.
type reachability struct {
	mu sync.Mutex
	// present while the peer's heartbeats fail; closed by the next success
	gates map[raft.ServerID]chan struct{}
	// for RPCs in flight to the peer; closed by the first failed heartbeat
	failures map[raft.ServerID]chan struct{}
}

func newReachability() *reachability {
	return &reachability{gates: map[raft.ServerID]chan struct{}{}, failures: map[raft.ServerID]chan struct{}{}}
}

// gate returns nil unless the peer's heartbeats fail.
func (r *reachability) gate(id raft.ServerID) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gates[id]
}

var errAbandoned = errors.New("request abandoned: heartbeats to the peer are failing")

// watchFailure returns a channel that is closed when a heartbeat to the peer fails. It returns
// errAbandoned if heartbeats are already failing.
func (r *reachability) watchFailure(id raft.ServerID) (<-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gates[id] != nil {
		return nil, errAbandoned
	}
	if r.failures[id] == nil {
		r.failures[id] = make(chan struct{})
	}
	return r.failures[id], nil
}

// failingCh returns a channel that is closed once heartbeats to the peer are failing.
func (r *reachability) failingCh(id raft.ServerID) <-chan struct{} {
	lost, err := r.watchFailure(id)
	if err != nil {
		return closedCh
	}
	return lost
}

// recoveredCh returns a channel that is closed once heartbeats to the peer succeed.
func (r *reachability) recoveredCh(id raft.ServerID) <-chan struct{} {
	if gate := r.gate(id); gate != nil {
		return gate
	}
	return closedCh
}

var closedCh = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// recordHeartbeat records whether a heartbeat to the peer succeeded.
func (r *reachability) recordHeartbeat(id raft.ServerID, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	gate := r.gates[id]
	switch {
	case ok && gate != nil:
		close(gate)
		delete(r.gates, id)
	case !ok && gate == nil:
		r.gates[id] = make(chan struct{})
	}
	if lost := r.failures[id]; !ok && lost != nil {
		close(lost)
		delete(r.failures, id)
	}
}

func (r *reachability) prune(removed func(raft.ServerID) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	deletePeers(r.gates, removed)
	deletePeers(r.failures, removed)
}
