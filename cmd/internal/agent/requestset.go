package agent

import (
	"context"
	"errors"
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

var errSaveIsDue = errors.New("the rest of --leave-timeout is needed to save the key")

// requestSet holds the requests whose responses have not ended. It is safe for concurrent use.
type requestSet struct {
	mu       sync.Mutex
	requests map[*runningRequest]struct{}
}

func (s *requestSet) add(r *runningRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests == nil {
		s.requests = map[*runningRequest]struct{}{}
	}
	s.requests[r] = struct{}{}
}

func (s *requestSet) remove(r *runningRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.requests, r)
}

// all holds the lock while it iterates, so no request's handler returns meanwhile.
func (s *requestSet) all(yield func(*runningRequest) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.requests {
		if !yield(r) {
			return
		}
	}
}

func (s *requestSet) isEmpty() bool {
	for range s.all {
		return false
	}
	return true
}

// cancelStopping ends the requests that had begun by the given time, and whose keys are stopping.
func (s *requestSet) cancelStopping(begunBy time.Time) {
	for r := range s.all {
		if r.activation == nil || r.begin.After(begunBy) {
			continue
		}
		select {
		case <-r.activation.Stopping():
			r.cancel(errSaveIsDue)
			// The handler may also be waiting for its client.
			_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(requestMargin))
			if r.req.ContentLength != 0 {
				_ = http.NewResponseController(r.w).SetReadDeadline(time.Now())
			}
		default:
		}
	}
}

// lastUpload returns when the service last read a part of the body of a request that had begun
// by the given time. It returns the zero time if there is no such request.
func (s *requestSet) lastUpload(begunBy time.Time) (last time.Time) {
	for r := range s.all {
		sent := r.begin.Add(min(time.Duration(r.lastRead.Load()), uploadProgressMax))
		if r.lastRead.Load() > 0 && !r.begin.After(begunBy) && sent.After(last) {
			last = sent
		}
	}
	return last
}

type runningRequest struct {
	w          http.ResponseWriter
	req        *http.Request
	activation *lookupclient.Activation // nil if the request has no key
	cancel     context.CancelCauseFunc  // of req
	begin      time.Time
	lastRead   atomic.Int64 // of the body, as a duration since begin
}

// newRunningRequest derives a context only if that of req cannot be canceled, as a member's can.
func newRunningRequest(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) *runningRequest {
	r := &runningRequest{w: w, req: req, activation: a, begin: time.Now()}
	if ctx, ok := req.Context().(interface{ Cancel(error) }); ok {
		r.cancel = ctx.Cancel
		return r
	}
	ctx, cancel := context.WithCancelCause(req.Context()) // ends with the request
	r.req, r.cancel = req.WithContext(ctx), cancel
	return r
}

// watchBody makes the pool update lastRead as the service reads the body of out.
func (r *runningRequest) watchBody(out *http.Request) {
	if out.Body != nil && out.Body != http.NoBody {
		out.Body = watchedBody{out.Body, r}
	}
}

type watchedBody struct {
	io.ReadCloser
	request *runningRequest
}

// RecordProgress implements connpool.ProgressRecorder.
func (b watchedBody) RecordProgress() { b.request.lastRead.Store(int64(time.Since(b.request.begin))) }
