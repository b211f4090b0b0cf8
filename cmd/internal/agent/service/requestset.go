package service

import (
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
)

// uploadProgressMax is how long an upload counts as progress. A slow client could otherwise occupy
// a service's only thread without limit.
const uploadProgressMax = 10 * time.Minute

// Requests holds the requests whose responses have not ended. It is safe for concurrent use.
type Requests struct {
	mu       sync.Mutex
	requests map[*Request]struct{}
}

// Add adds a request, whose activation is nil if it has no key. It derives a context only if that of
// req cannot be canceled, as a member's can.
func (s *Requests) Add(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) *Request {
	r := &Request{w: w, HTTP: req, Activation: a, Begin: time.Now(), isSocket: req.Header["Upgrade"] != nil}
	if ctx, ok := req.Context().(interface{ Cancel(error) }); ok {
		r.Cancel = ctx.Cancel
	} else {
		ctx, cancel := context.WithCancelCause(req.Context()) // ends with the request
		r.HTTP, r.Cancel = req.WithContext(ctx), cancel
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests == nil {
		s.requests = map[*Request]struct{}{}
	}
	s.requests[r] = struct{}{}
	return r
}

// Remove removes a request that has ended.
func (s *Requests) Remove(r *Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.requests, r)
}

// Abort aborts a request, unless it has ended.
func (s *Requests) Abort(r *Request, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, running := s.requests[r]; running {
		r.Abort(cause)
	}
}

// All holds the lock while it iterates, so no request's handler returns meanwhile.
func (s *Requests) All(yield func(*Request) bool) {
	s.Any(func(r *Request) bool { return !yield(r) })
}

// Any reports whether a request matches.
func (s *Requests) Any(matches func(*Request) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.requests {
		if matches(r) {
			return true
		}
	}
	return false
}

// lastUpload returns when the service last read a part of the body of a request that had begun
// by the given time. It returns the zero time if there is no such request.
func (s *Requests) lastUpload(begunBy time.Time) (last time.Time) {
	for r := range s.All {
		sent := r.Begin.Add(min(time.Duration(r.lastRead.Load()), uploadProgressMax))
		if r.lastRead.Load() > 0 && !r.Begin.After(begunBy) && sent.After(last) {
			last = sent
		}
	}
	return last
}

// Request is a client's request that has reached the service.
type Request struct {
	HTTP       *http.Request
	Activation *lookupclient.Activation // nil if the request has no key
	Cancel     context.CancelCauseFunc
	Begin      time.Time
	Responded  atomic.Pointer[time.Time] // when the client could get the response's headers
	Subscribed atomic.Bool               // the request may never end, so it ends with its key

	w        http.ResponseWriter
	isSocket bool
	aborted  bool
	lastRead atomic.Int64 // of the body, as a duration since Begin
}

// Abort cancels a request, even if its handler is waiting for the client. Call it only inside
// [Requests.All]. Further calls do nothing.
func (r *Request) Abort(cause error) {
	if r.aborted {
		return
	}
	r.aborted = true
	const writeTime = 500 * time.Millisecond // for the error response
	r.Cancel(cause)
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(writeTime))
	if r.HTTP.ContentLength != 0 {
		_ = http.NewResponseController(r.w).SetReadDeadline(time.Now())
	}
}

// WatchBody makes the pool update lastRead as the service reads the body of out.
func (r *Request) WatchBody(out *http.Request) {
	if out.Body != nil && out.Body != http.NoBody {
		out.Body = watchedBody{out.Body, r}
	}
}

type watchedBody struct {
	io.ReadCloser
	request *Request
}

// RecordProgress implements connpool.ProgressRecorder.
func (b watchedBody) RecordProgress() { b.request.lastRead.Store(int64(time.Since(b.request.Begin))) }
