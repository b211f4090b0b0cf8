// Package jobhook has the types by which a lookupclient.State and package sqlstate exchange what the public
// interface Store lacks: the headers of rows, which have their jobs and messages, and the rows of a listing.
package jobhook

import "context"

// Row is a row that was read without a claim.
type Row[T any] struct {
	Key    string
	Header string // JSON; empty if the row has none
	// HasValue is false if the row has only a header, or if the caller has asked only for headers.
	HasValue bool
	Value    T
	Err      error // why the value cannot be decoded
}

// Rows calls visit for each row of a kind that is not empty, in the order of their keys, until visit returns
// false. With needsHeader, it skips the rows that have no header, and decodes no value.
type Rows[T any] func(ctx context.Context, kind string, needsHeader bool, visit func(*Row[T]) bool) error
