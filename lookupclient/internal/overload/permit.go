package overload

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// Limiter has the budgets and windows of one client. The zero value is ready for use, and is safe
// for concurrent use.
type Limiter struct {
	budget retryBudget

	mu      sync.Mutex         // also guards the windows and their permits
	windows map[string]*window // by kind; only those with a permit or a limit
}

// Permit is the share of one resolution in its kind's limits. It belongs to one goroutine.
type Permit struct {
	budget    *retryBudget
	kind      string
	window    *window   // nil if it skips the window
	enteredAt time.Time // zero unless it is in flight

	// These are set while it waits.
	deadline    time.Time
	heapIndex   int
	lateElement *list.Element
	entered     chan struct{}
}

// Begin returns the permit of a new resolution. If the window is full, the caller should call [Permit.Wait]
// before it places an identity. It must call [Permit.End] in any case.
func (l *Limiter) Begin(kind string) (p *Permit, isFull bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.windows[kind]
	if w == nil {
		if l.windows == nil {
			l.windows = map[string]*window{}
		}
		w = &window{limiter: l, kind: kind}
		l.windows[kind] = w
	}
	w.permits++
	p = &Permit{budget: &l.budget, kind: kind, window: w}
	if !w.hasRoom() {
		return p, true
	}
	w.enter(p)
	return p, false
}

// SkipWindow returns a permit that only pays the budget. Call no other method than [Permit.AwaitRetry].
func (l *Limiter) SkipWindow(kind string) *Permit { return &Permit{budget: &l.budget, kind: kind} }

// CountSuccess credits a kind's budget for one resolution.
func (l *Limiter) CountSuccess(kind string) { l.budget.countSuccess(kind) }

// AwaitRetry waits until a call that has got OVERLOADED may be sent again, ctx is done, or stop is closed.
func (p *Permit) AwaitRetry(ctx context.Context, stop <-chan struct{}, nextBackoff func() time.Duration) {
	if p.window != nil {
		p.recordRejection(ctx)
	}
	for isPaid := false; !isPaid; isPaid = p.budget.tryRetry(p.kind) {
		select {
		case <-time.After(nextBackoff()):
		case <-ctx.Done():
			return
		case <-stop:
			return
		}
	}
	if p.window != nil {
		p.Wait(ctx, stop)
	}
}

// Wait waits for room. It returns false if ctx is done or stop is closed first. A permit without a
// deadline goes last.
func (p *Permit) Wait(ctx context.Context, stop <-chan struct{}) bool {
	w := p.window
	w.limiter.mu.Lock()
	p.deadline, _ = ctx.Deadline()
	p.entered = make(chan struct{})
	w.waiting.push(p)
	w.fill()
	w.limiter.mu.Unlock()

	select {
	case <-p.entered:
		return true
	case <-ctx.Done():
	case <-stop:
	}
	return false
}

// recordRejection records that an attempt has got OVERLOADED. The permit is then no longer in flight.
func (p *Permit) recordRejection(ctx context.Context) {
	check := checkOf(ctx)
	isStarved := check(time.Now())

	w := p.window
	w.limiter.mu.Lock()
	defer w.limiter.mu.Unlock()
	w.leave(p)
	if !w.isLimited && isStarved && w.permits >= backlogMin {
		w.beginLimit(check)
	}
	if w.isLimited {
		w.shrink()
	}
}

// End passes the permit's room on. placed is whether the resolution has created a placement.
func (p *Permit) End(placed bool) {
	w := p.window
	w.limiter.mu.Lock()
	defer w.limiter.mu.Unlock()
	if placed && !p.enteredAt.IsZero() {
		w.observePlacement(time.Since(p.enteredAt))
	}
	w.leave(p)
	w.permits--
	w.fill()
	w.deleteIfUnused()
}
