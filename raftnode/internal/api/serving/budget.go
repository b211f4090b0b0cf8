package serving

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// budgetDefault is the timeout of a call without a deadline, not counting the request's wait
	// time. BudgetMax caps the timeout of every call.
	budgetDefault = 10 * time.Second
	BudgetMax     = 60 * time.Second
	// ResponseMargin is reserved from the caller's deadline, so that an error with a reason arrives
	// before the caller times out.
	ResponseMargin = 50 * time.Millisecond
	// quorumTimeout is how long a call that found no leader checks for a quorum.
	quorumTimeout = 500 * time.Millisecond
	// BudgetMargin is reserved by a server that may wait for a leader. It leaves time to check for
	// a quorum and to respond.
	BudgetMargin = quorumTimeout + 2*ResponseMargin
)

// WithBudget returns a context that expires margin before the caller's deadline, and within the
// server's own limit.
func WithBudget(ctx context.Context, margin time.Duration) (context.Context, context.CancelFunc) {
	return WithRequestBudget(ctx, nil, margin)
}

// WithRequestBudget is like WithBudget. If the caller set no deadline, it extends the default
// budget by the request's wait time.
func WithRequestBudget(ctx context.Context, req any, margin time.Duration) (context.Context, context.CancelFunc) {
	d := budgetDefault
	switch req.(type) {
	case *apiv1.PlaceRequest, *apiv1.BatchPlaceRequest:
		d = apiv1.PlaceTimeoutDefault
	}
	if w, ok := req.(interface{ GetWait() *durationpb.Duration }); ok {
		d = min(BudgetMax, d+min(max(0, w.GetWait().AsDuration()), BudgetMax))
	}
	if at, ok := ctx.Deadline(); ok {
		ctx = WithCallerDeadline(ctx, at)
		d = BudgetWithin(time.Until(at), margin)
	}
	return context.WithTimeout(ctx, d)
}

// BudgetWithin returns the time budget of a call whose caller waits for timeout.
func BudgetWithin(timeout, margin time.Duration) time.Duration {
	timeout = min(BudgetMax, timeout)
	return timeout - min(margin, timeout/4)
}

type callerDeadlineKey struct{}

// WithCallerDeadline records when the caller stops waiting for a response.
func WithCallerDeadline(ctx context.Context, at time.Time) context.Context {
	return context.WithValue(ctx, callerDeadlineKey{}, at)
}

// diagnosticContext returns a context for diagnosing a call whose budget is exhausted. It expires
// after timeout, or earlier if the response must be sent to meet the caller's deadline.
func diagnosticContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if at, ok := ctx.Value(callerDeadlineKey{}).(time.Time); ok {
		left := time.Until(at)
		timeout = min(timeout, left-min(ResponseMargin, left/4))
	}
	return context.WithTimeout(context.WithoutCancel(ctx), timeout)
}
