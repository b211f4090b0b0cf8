package route

import "context"

// While over half of the slots wait, the last ones are a reserve for requests that need not wait. Only
// the beginning of a wait is refused. Canceling a wait would waste the load of its key, and let the next
// request start another.
//
// A wait may use the reserve if its own queue is no longer than the free slots. For example, if the loads
// of one kind hang, that kind stops at 900 of 1,000 slots. A second kind can then have 50 waits, which is
// plenty if it is healthy. If it hangs too, it leaves the other 50 free.

// The size of the reserve, as a divisor of the limit.
const (
	reserveAgainstNewKeys = 10
	// reserveAgainstRetries also applies to turns. It is larger, so that a lost owner or a busy key leaves
	// room for new keys.
	reserveAgainstRetries = 5
)

// Waiter is one call of a request that has a slot. It is also a context, in which [WaiterOf] finds it.
// A nil Waiter is neither counted nor shed.
type Waiter struct {
	context.Context
	slot      *Slot
	kind      string
	isWaiting bool
}

// NewWaiter returns the waiter of a call to an identity of kind. It returns nil without a slot, and in
// the handler of an identity, whose change may be half made.
func NewWaiter(ctx context.Context, kind string) *Waiter {
	s := SlotOf(ctx)
	if s == nil || len(Chain(ctx)) > 0 {
		return nil
	}
	return &Waiter{Context: ctx, slot: s, kind: kind}
}

type waiterKey struct{}

// WaiterOf returns the waiter of the call to which ctx belongs, or nil.
func WaiterOf(ctx context.Context) *Waiter {
	w, _ := ctx.Value(waiterKey{}).(*Waiter)
	return w
}

// Value implements [context.Context].
func (w *Waiter) Value(key any) any {
	if key == (waiterKey{}) {
		return w
	}
	return w.Context.Value(key)
}

// BeginWait records that the call waits for the cluster, an owner or a turn. It may be called repeatedly.
func (w *Waiter) BeginWait() {
	if w == nil {
		return
	}
	w.slot.update(func() {
		if w.isWaiting {
			return
		}
		if w.slot.waits == 0 {
			w.slot.kind = w.kind
		}
		w.isWaiting = true
		w.slot.waits++
	})
}

// EndWait undoes BeginWait. It may be called repeatedly.
func (w *Waiter) EndWait() {
	if w == nil {
		return
	}
	w.slot.update(func() {
		if w.isWaiting {
			w.isWaiting = false
			w.slot.waits--
		}
	})
}

// MayResolve reports whether the call may wait for the cluster to place its key. Once a request has
// spared the reserve, all its calls may: refusing a handler's second call would waste the first one's load.
func (w *Waiter) MayResolve() bool {
	return w.decide(func(a *Admission) bool {
		w.slot.mayResolve = w.slot.mayResolve || a.hasReserve(reserveAgainstNewKeys)
		return w.slot.mayResolve || w.othersOfKind() <= a.free
	})
}

// MayRetry reports whether the call may wait for an owner after a failed attempt. Each retry is checked,
// because requests for a lost machine keep arriving while the first ones still dial.
func (w *Waiter) MayRetry() bool {
	return w.decide(func(a *Admission) bool { return a.hasReserve(reserveAgainstRetries) || w.othersOfKind() <= a.free })
}

// MayQueue reports whether the call may wait for a turn, behind ahead others.
func (w *Waiter) MayQueue(ahead int) bool {
	return w.decide(func(a *Admission) bool { return a.hasReserve(reserveAgainstRetries) || ahead <= a.free })
}

// decide calls mayWait under the mutex, unless the call takes no slot.
func (w *Waiter) decide(mayWait func(*Admission) bool) bool {
	if w == nil {
		return true
	}
	a := w.slot.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	return w.slot.isReleased || mayWait(a)
}

// hasReserve reports whether a reserve is free, or is not needed. The caller holds mu.
func (a *Admission) hasReserve(divisor int) bool {
	return a.waiting <= a.limit/2 || a.free >= a.limit/divisor
}

// othersOfKind returns how many other requests wait for the call's kind. The caller holds the mutex.
func (w *Waiter) othersOfKind() int {
	n := w.slot.admission.waitingByKind[w.kind]
	if w.slot.isWaiting() && w.slot.kind == w.kind {
		n--
	}
	return n
}

// Shed counts the call as shed, and returns ErrShed. w must not be nil.
func (w *Waiter) Shed() error {
	w.slot.admission.onShed(ShedWaiting)
	return ErrShed
}
