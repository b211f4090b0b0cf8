package route

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// sweepInterval is how often the placements of long waits are checked. A wait is aborted one
// interval after its placement was found to have ended, so the response of an owner that has released
// it still arrives. An owner that has expired gets less time: see [Waits.OnExpired].
const sweepInterval = 500 * time.Millisecond

// sweepTimeout limits one check.
const sweepTimeout = 5 * time.Second

// ErrOwnerEnded is why a wait is aborted.
var ErrOwnerEnded = errors.New("the placement has ended, and its owner does not respond")

// Wait is one blocking operation on a connection to an owner, such as a read. It can be reused.
type Wait struct {
	// Target and Call must be set before the first use.
	Target *Target
	Call   interface {
		// Abort makes the operation fail. It must not block, or use Waits.
		Abort()
	}

	prev, next *Wait
	stage      waitStage
	isRequest  bool      // see BeginRequest
	sparedAt   time.Time // when its abort was first put off, or zero
}

type waitStage uint8

const (
	stageUnlisted waitStage = iota
	stageNew
	stageLong    // a sweep has seen it
	stageStalled // two sweeps have seen it, so it has lasted a whole interval
	stageEnded   // its placement has ended
	stageAborted
)

// Waits aborts the operations that wait for an owner whose placement has ended. A frozen or
// partitioned owner closes no connection. Short operations cost no allocation, timer or lookup. It
// is safe for concurrent use.
type Waits struct {
	cluster Cluster

	mu       sync.Mutex
	first    *Wait
	sweeping bool // a sweep is scheduled or running
	// expired has the incarnations that have expired recently, and when each was reported. It is empty
	// unless a call of leaveExpired is scheduled.
	expired map[placement.Incarnation]time.Time
	// responded has the time of each process's last response that counts. The sweeps discard old entries.
	responded map[process]time.Time
}

// Begin records that an operation begins. Call End when it has returned.
func (s *Waits) Begin(w *Wait) { s.begin(w, false) }

// BeginRequest is like Begin, for an operation that waits until the owner accepts or rejects a
// request. It is not aborted while the owner's process responds to other requests.
func (s *Waits) BeginRequest(w *Wait) { s.begin(w, true) }

func (s *Waits) begin(w *Wait, isRequest bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.stage != stageUnlisted {
		return
	}
	w.stage, w.isRequest, w.sparedAt = stageNew, isRequest, time.Time{}
	w.next = s.first
	if w.next != nil {
		w.next.prev = w
	}
	s.first = w
	if !s.sweeping {
		s.sweeping = true
		time.AfterFunc(sweepInterval, s.sweep)
	}
}

// End records that an operation has returned. It is not aborted afterwards.
func (s *Waits) End(w *Wait) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.stage == stageUnlisted {
		return
	}
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		s.first = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	}
	w.prev, w.next, w.stage = nil, nil, stageUnlisted
}

func (s *Waits) sweep() {
	ended := map[Target]bool{}
	if long := s.advance(); len(long) > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), sweepTimeout)
		defer cancel()
		for _, t := range s.cluster.Ended(ctx, long) {
			ended[t] = true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := s.first; w != nil && len(ended) > 0; w = w.next {
		if w.stage == stageStalled && ended[*w.Target] {
			w.stage = stageEnded
		}
	}
	s.sweeping = s.first != nil
	if s.sweeping {
		time.AfterFunc(sweepInterval, s.sweep)
	}
}

// advance aborts the waits whose placement has ended, and returns the targets to check.
func (s *Waits) advance() []Target {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.discardOldResponses()
	long := map[Target]bool{}
	for w := s.first; w != nil; w = w.next {
		switch w.stage {
		case stageNew:
			w.stage = stageLong
		case stageLong, stageStalled:
			w.stage = stageStalled
			long[*w.Target] = true
		case stageEnded:
			s.abortUnlessResponsive(w)
		}
	}
	return slices.Collect(maps.Keys(long))
}
