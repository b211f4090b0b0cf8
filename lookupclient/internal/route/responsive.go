package route

import (
	"maps"
	"time"

	"github.com/berth/berth/placement"
)

// This file tells a slow process from a frozen one. After an outage, all held requests reach their
// previous owners together, which can take seconds to reject them. A rejected request is retried,
// whereas an abort would make its outcome unknown.

const (
	// responsiveTime is how long a response shows that a process is not frozen. It is close to the
	// time in which a lease of 2s expires, so it hardly delays leaving a process that is.
	responsiveTime = 3 * time.Second
	// reprieveMax limits how long other responses keep a request waiting, whose handler may hang.
	reprieveMax = 15 * time.Second
)

// process identifies the receiver of the requests for an incarnation.
type process struct {
	address     string
	incarnation placement.Incarnation // zero if the server has not named it
}

func processOf(t *Target) process { return process{t.Address, t.Incarnation} }

// OnRejection records that the process of t has rejected a request.
func (s *Waits) OnRejection(t *Target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recordResponse(t)
}

// OnResponse records that the process of t has handled a request. That counts only after its expiry:
// a live member that has released a placement has no further response for it.
func (s *Waits) OnResponse(t *Target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, expired := s.expired[t.Incarnation]; expired {
		s.recordResponse(t)
	}
}

// recordResponse needs the mutex, as do the following methods.
func (s *Waits) recordResponse(t *Target) {
	if s.responded == nil {
		s.responded = map[process]time.Time{}
	}
	s.responded[processOf(t)] = time.Now()
}

func (s *Waits) discardOldResponses() {
	maps.DeleteFunc(s.responded, func(_ process, at time.Time) bool { return time.Since(at) >= responsiveTime })
}

// abortUnlessResponsive aborts w, unless it is a request to a process that still responds. An open
// stream is not spared, because its client must move to the next owner.
func (s *Waits) abortUnlessResponsive(w *Wait) {
	last, responded := s.responded[processOf(w.Target)]
	if w.isRequest && responded && time.Since(last) < responsiveTime {
		if w.sparedAt.IsZero() {
			w.sparedAt = time.Now()
		}
		if time.Since(w.sparedAt) < reprieveMax {
			return
		}
	}
	w.stage = stageAborted
	w.Call.Abort()
}
