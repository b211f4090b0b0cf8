package route

import (
	"container/heap"
	"context"
	"errors"
	"sync"
	"time"
)

// longWait is how long a request must have waited before it gives way to a new one. It exceeds the
// queue of 1.25s that the leader allows a member, so a plain overload wastes no placement.
const longWait = 2 * time.Second

// ErrShed is the error of a request for which an [Admission] has no room.
var ErrShed = errors.New("the service is overloaded")

// ShedReason is why a request was shed. It is a metric's label.
type ShedReason string

// The reasons for shedding a request.
const (
	ShedFull    ShedReason = "full"    // it arrived while all slots were in use
	ShedWaiting ShedReason = "waiting" // it gave its slot to a new request
)

// Admission limits the requests in flight. It is safe for concurrent use.
type Admission struct {
	onShed func(ShedReason)

	mu      sync.Mutex // also guards the slots
	free    int
	waiting slotHeap // the slots that wait, and are not pinned
}

// NewAdmission returns an Admission for limit requests, which calls onShed for each request that it sheds.
func NewAdmission(limit int, onShed func(ShedReason)) *Admission {
	return &Admission{free: limit, onShed: onShed}
}

// Admit returns the slot for a new request, or nil if there is none. At the limit, it takes the slot of
// the request that has waited longest, if that is long. The caller must close the slot.
func (a *Admission) Admit(ctx context.Context) *Slot {
	displaced, ok := a.reserve()
	if !ok {
		a.onShed(ShedFull)
		return nil
	}
	if displaced != nil {
		displaced.cancel(ErrShed)
		a.onShed(ShedWaiting)
	}
	s := &Slot{admission: a}
	s.Context, s.cancel = context.WithCancelCause(ctx)
	return s
}

func (a *Admission) reserve() (displaced *Slot, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.free > 0 {
		a.free--
		return nil, true
	}
	if len(a.waiting) == 0 || time.Since(a.waiting[0].waitingSince) < longWait {
		return nil, false
	}
	displaced = heap.Pop(&a.waiting).(*Slot)
	displaced.isReleased, displaced.isShed = true, true
	return displaced, true
}

// Slot is the share of one request in an [Admission]. It is also that request's context, which is
// canceled if the request is shed. A nil Slot stands for a request without a limit.
type Slot struct {
	context.Context
	cancel    context.CancelCauseFunc
	admission *Admission

	waitingSince       time.Time // zero until the request waits
	pins               int
	isReleased, isShed bool
	heapIndex          int
}

type slotKey struct{}

// SlotOf returns the slot of the request to which ctx belongs, or nil.
func SlotOf(ctx context.Context) *Slot {
	s, _ := ctx.Value(slotKey{}).(*Slot)
	return s
}

// Value implements [context.Context].
func (s *Slot) Value(key any) any {
	if key == (slotKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// BeginWait records that the request waits for an owner or a turn. It may then be shed, unless it is pinned.
func (s *Slot) BeginWait() {
	s.update(func() {
		if s.waitingSince.IsZero() {
			s.waitingSince = time.Now()
		}
	})
}

// Pin keeps the request from being shed, because it may reach a handler. It returns false if that is too late.
func (s *Slot) Pin() bool {
	ok := true
	s.update(func() {
		s.pins++
		ok = !s.isShed
	})
	return ok
}

// Unpin undoes one call of Pin, after an attempt that has certainly reached no handler.
func (s *Slot) Unpin() { s.update(func() { s.pins-- }) }

// IsShed reports whether a new request has taken the slot.
func (s *Slot) IsShed() (isShed bool) {
	s.update(func() { isShed = s.isShed })
	return isShed
}

// Release frees the slot of a request that continues, as a stream or in an abandoned handler.
func (s *Slot) Release() {
	s.update(func() {
		if !s.isReleased {
			s.isReleased = true
			s.admission.free++
		}
	})
}

// Close frees the slot of a request that has ended. s must not be nil.
func (s *Slot) Close() {
	s.Release()
	s.cancel(nil)
}

// update calls change under the mutex, and keeps the heap in step.
func (s *Slot) update(change func()) {
	if s == nil {
		return
	}
	a := s.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	before := s.mayBeShed()
	change()
	switch after := s.mayBeShed(); {
	case after && !before:
		heap.Push(&a.waiting, s)
	case before && !after:
		heap.Remove(&a.waiting, s.heapIndex)
	}
}

func (s *Slot) mayBeShed() bool { return !s.waitingSince.IsZero() && s.pins == 0 && !s.isReleased }

// slotHeap implements [heap.Interface]. The longest wait is first.
type slotHeap []*Slot

func (h slotHeap) Len() int           { return len(h) }
func (h slotHeap) Less(i, j int) bool { return h[i].waitingSince.Before(h[j].waitingSince) }

func (h slotHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *slotHeap) Push(x any) {
	s := x.(*Slot)
	s.heapIndex = len(*h)
	*h = append(*h, s)
}

func (h *slotHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return s
}
