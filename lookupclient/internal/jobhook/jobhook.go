// Package jobhook has the types by which a lookupclient.State and package sqlstate exchange what the public
// interface Store lacks: the headers of rows, which have their jobs and messages, and the rows of a listing.
package jobhook

import (
	"context"
	"sync/atomic"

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
type Row[T any] struct {
	Key    string
	Header string // as in [Header.JSON]
	// HasValue is false if the row has only a header, or if the caller has asked only for headers.
	HasValue bool
	Value    T
	Err      error // why the value cannot be decoded
}

// NextRow returns the first row of a kind that follows an identity and is not empty, or nil if there is none.
// With needsHeader, it skips the rows that have no header, and decodes no value.
type NextRow[T any] func(ctx context.Context, after placement.Identity, needsHeader bool) (*Row[T], error)
