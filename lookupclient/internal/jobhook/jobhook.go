// Package jobhook connects the jobs of a lookupclient.State to packages sqlstate and service, without
// adding to the API that applications see.
package jobhook

import (
	"context"
	"sync/atomic"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/placement"
)

// Header carries the header of a row beside one call of a Store's Claim or Write. It travels in the
// context, so it passes through an application's wrapper of the Store.
type Header struct {
	// JSON is empty if the row has no header. Claim sets it, and Write stores it.
	JSON string
	// IsHandled indicates that the call has reached a store that knows headers.
	IsHandled atomic.Bool
}

type headerKey struct{}

// WithHeader returns a context that carries h.
func WithHeader(ctx context.Context, h *Header) context.Context {
	return context.WithValue(ctx, headerKey{}, h)
}

// HeaderOf returns the header that ctx carries. That is nil for a State without jobs.
func HeaderOf(ctx context.Context) *Header {
	h, _ := ctx.Value(headerKey{}).(*Header)
	return h
}

// Row is a row that was read without a claim.
type Row struct {
	Key    string
	Header string // as in [Header.JSON]
	Value  any    // of the State's type; nil if the row has only a header
	Err    error  // why the value cannot be decoded
}

// NextRow returns the first row of a kind that follows an identity and is not empty, or nil. With
// needsHeader, it skips the rows that have no header, and decodes no value.
type NextRow func(ctx context.Context, after placement.Identity, needsHeader bool) (*Row, error)

// Deliver is [jobs.Config.Deliver].
type Deliver = func(ctx context.Context, d jobs.Delivery) (jobs.Ack, error)

// Package lookupclient sets these. It would be an import cycle to name its types here.
var (
	// SetNextRow lets a *State list its rows.
	SetNextRow func(state any, next NextRow)
	// SetDeliver lets the member of a *MemberConfig send messages. It reports whether a kind may send any.
	SetDeliver func(config any, deliver Deliver) (hasJobs bool)
	// Receive stores a delivery, in a handler of an *Activation.
	Receive func(ctx context.Context, activation any, d jobs.Delivery) (jobs.Ack, error)
)
