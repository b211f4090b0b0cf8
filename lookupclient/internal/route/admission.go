package route

import (
	"context"
	"sync/atomic"
)

// Admission limits the requests in flight. It is safe for concurrent use.
type Admission struct{ places chan struct{} }

// NewAdmission returns an Admission for limit requests.
func NewAdmission(limit int) *Admission { return &Admission{make(chan struct{}, limit)} }

type admittedKey struct{}

// admitted is the place of one request.
type admitted struct {
	admission *Admission
	released  atomic.Bool
}

// Admit gives a request a place, if one is free. Pass the returned context to [ReleaseAdmission].
func (a *Admission) Admit(ctx context.Context) (_ context.Context, ok bool) {
	select {
	case a.places <- struct{}{}:
		return context.WithValue(ctx, admittedKey{}, &admitted{admission: a}), true
	default:
		return ctx, false
	}
}

// ReleaseAdmission frees the place of a request that has ended or has become a stream, if it has one.
func ReleaseAdmission(ctx context.Context) {
	if r, ok := ctx.Value(admittedKey{}).(*admitted); ok && !r.released.Swap(true) {
		<-r.admission.places
	}
}
