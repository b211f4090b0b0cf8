package lookupclient

import (
	"context"
	"slices"

	"github.com/berth/berth/lookupclient/internal/lazyctx"
	routing "github.com/berth/berth/lookupclient/internal/route"
)

// requestMode is the method through which a request came.
type requestMode uint8

const (
	modeCall       requestMode = iota // Member.Do
	modeSubscriber                    // Member.Subscribe
	modeInternal                      // Activation.Do
)

// request is one run of a handler. It is also the handler's context, and a [routing.Canceler].
type request struct {
	lazyctx.Context
	activation *Activation
	mode       requestMode

	prev, next *request      // nil outside a list
	turn       chan struct{} // non-nil while the request waits; closed when it may run or is rejected
}

func newRequest(ctx context.Context, a *Activation, mode requestMode) *request {
	r := &request{activation: a, mode: mode}
	r.Parent, r.Source = ctx, r
	return r
}

// Derive implements [lazyctx.Source].
func (r *request) Derive(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	// The member's loop could be held up, so it must not be the one to report a lost lease.
	lease := r.activation.scope.Lease.Context()
	stopWatch := context.AfterFunc(lease, func() { cancel(context.Cause(lease)) })
	return ctx, func(cause error) {
		stopWatch()
		cancel(cause)
	}
}

// Err reads the clock, like the Err method of an activation's context.
func (r *request) Err() error {
	if inc := r.activation.scope.Lease; inc.EndIfExpired() {
		r.Cancel(context.Cause(inc.Context()))
	}
	return r.Current(false).Err()
}

// requestKey is the context key for the innermost request to an activation that takes a turn.
type requestKey struct{ activation *Activation }

// subscriberKey is the context key for the innermost subscriber of an activation.
type subscriberKey struct{ activation *Activation }

// Value implements [context.Context].
func (r *request) Value(key any) any {
	switch {
	case r.mode == modeSubscriber && key == subscriberKey{r.activation}:
		return r
	case r.mode == modeSubscriber: // it holds no turn, and a stop cancels it
	case key == requestKey{r.activation}:
		return r
	case key == routing.ChainKey{} && !r.IsClosed():
		return append(slices.Clip(routing.Chain(r.Parent)), r.activation.Epoch)
	}
	return r.Context.Value(key)
}

// wake ends the wait of a request, if it is waiting.
func (r *request) wake() {
	if r.turn != nil {
		close(r.turn)
		r.turn = nil
	}
}

// requestList is a circular list of requests.
type requestList struct {
	first *request // the oldest, or nil
}

func (l *requestList) add(r *request) {
	if l.first == nil {
		l.first, r.prev, r.next = r, r, r
		return
	}
	r.prev, r.next = l.first.prev, l.first
	r.prev.next, r.next.prev = r, r
}

func (l *requestList) remove(r *request) {
	r.prev.next, r.next.prev = r.next, r.prev
	if r.next == r {
		l.first = nil
	} else if l.first == r {
		l.first = r.next
	}
	r.prev, r.next = nil, nil
}

// all yields the requests, oldest first.
func (l requestList) all(yield func(*request) bool) {
	for r := l.first; r != nil && yield(r) && r.next != l.first; {
		r = r.next
	}
}
