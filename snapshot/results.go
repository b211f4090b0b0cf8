package snapshot

import (
	"encoding/binary"

	"github.com/berth/berth/placement"
)

// RequestID identifies a client request, so that a retry is not applied twice. The zero value means
// no ID.
type RequestID [16]byte

// requestStep is the position of the byte that distinguishes the successive requests of one call.
// It is not one of the bytes that distinguish a client's calls within a millisecond.
const requestStep = 8

// Next returns the ID that a call uses for its next request, once the result of r has been
// retained. It is deterministic, so all attempts of the call use the same ID.
func (r RequestID) Next() RequestID {
	if r != (RequestID{}) {
		r[requestStep]++
	}
	return r
}

// Call returns the part of the ID that all requests of one call share.
func (r RequestID) Call() RequestID {
	r[requestStep] = 0
	return r
}

// Result is the retained result of one request.
type Result struct {
	// Request is the request's ID, and Body is the hash of its contents. The hash detects an ID
	// that is reused for a different request, which must not get the old result.
	Request RequestID
	Body    uint64
	// Index is the log index at which the request was applied.
	Index uint64
	// Verdict and Entry are the outcome. Incarnation is the incarnation that a Join created.
	Verdict     placement.Verdict
	Entry       placement.Entry
	Incarnation placement.Incarnation
	// Session is the session that an OpenSession created. Token is the token that an AcquireLock
	// received, and Queued indicates that its claim is waiting.
	Session placement.SessionID
	Token   placement.Epoch
	Queued  bool
	// Scope is a hash of the authenticated caller, or zero if there was none. Each scope has its own
	// request IDs, so that no caller can replay, cancel or use up the ID of another.
	Scope uint64
}

// resultKey identifies a request.
type resultKey struct {
	scope   uint64
	request RequestID
}

func (r *Result) key() resultKey { return resultKey{r.Scope, r.Request} }

const resultChunk = 256

// results is a copy-on-write queue of results in log order. It consists of full chunks and an
// append-only tail, which views share with different lengths.
type results struct {
	full           []fullChunk
	tail           []Result
	tailDigest     uint64 // sum of the digests in tail
	count          int
	digest         uint64 // sum of the entries' digests
	discardedIndex uint64 // log index of the latest discarded result
}

// fullChunk is resultChunk results and the sum of their digests, which saves reading them again
// when they are discarded.
type fullChunk struct {
	results *[resultChunk]Result
	digest  uint64
}

func (r *Result) digest() uint64 {
	x := fold(binary.LittleEndian.Uint64(r.Request[:]), binary.LittleEndian.Uint64(r.Request[8:]))
	x = fold(fold(x, r.Body), r.Index)
	x = fold(x, uint64(r.Verdict)|uint64(r.Entry.Phase)<<8|uint64(r.Entry.Attempt)<<16|uint64(r.Entry.Reason)<<24)
	x = fold(fold(x, uint64(r.Entry.Owner)), uint64(r.Entry.Epoch))
	x = fold(fold(x, r.Entry.Removed), uint64(r.Incarnation))
	if r.Entry.Draining {
		x++
	}
	if r.Session != 0 || r.Token != 0 {
		x = fold(fold(x, uint64(r.Session)), uint64(r.Token))
	}
	if r.Queued {
		x++
	}
	if r.Scope != 0 {
		x = fold(x, r.Scope)
	}
	return x
}

// add appends a copy of r.
func (q *results) add(r *Result) {
	if len(q.tail) == resultChunk {
		q.full = append(q.full, fullChunk{(*[resultChunk]Result)(q.tail), q.tailDigest})
		q.tail, q.tailDigest = make([]Result, 0, resultChunk), 0
	}
	q.tail = append(q.tail, *r)
	q.count++
	d := r.digest()
	q.digest += d
	q.tailDigest += d
}

// at returns the i-th oldest result.
func (q *results) at(i int) *Result {
	if c := i / resultChunk; c < len(q.full) {
		return &q.full[c].results[i%resultChunk]
	}
	return &q.tail[i%resultChunk]
}

// dropOldest removes the oldest chunk.
func (q *results) dropOldest() {
	old := q.full[0]
	q.full = q.full[1:]
	q.count -= resultChunk
	q.digest -= old.digest
	q.discardedIndex = old.results[resultChunk-1].Index
}

// all calls f for every result, in log order.
func (q *results) all(f func(*Result)) {
	for _, c := range q.full {
		for i := range c.results {
			f(&c.results[i])
		}
	}
	for i := range q.tail {
		f(&q.tail[i])
	}
}

// ForgottenIndex returns the log index of the latest request result that has been discarded, or
// zero if there is none. It is no longer possible to tell whether a request was applied at or below
// that index.
func (v *View) ForgottenIndex() uint64 { return v.results.discardedIndex }
