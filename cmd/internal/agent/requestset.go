package agent

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// uploadProgressMax is how long an upload counts as progress. The kernel accepts data for a service
// that hangs, so a slow client could otherwise delay the restart without limit.
const uploadProgressMax = 10 * time.Minute

// requestSet holds the requests whose responses have not ended. It is safe for concurrent use.
type requestSet struct {
	requests sync.Map // the keys are of type *runningRequest
}

func (s *requestSet) add(r *runningRequest)    { s.requests.Store(r, nil) }
func (s *requestSet) remove(r *runningRequest) { s.requests.Delete(r) }

func (s *requestSet) isEmpty() bool {
	for range s.requests.Range {
		return false
	}
	return true
}

// lastUpload returns when the service was last sent a part of the body of a request that had begun
// by the given time. It returns the zero time if there is no such request.
func (s *requestSet) lastUpload(begunBy time.Time) (last time.Time) {
	for key := range s.requests.Range {
		r := key.(*runningRequest)
		sent := r.begin.Add(min(time.Duration(r.lastRead.Load()), uploadProgressMax))
		if r.lastRead.Load() > 0 && !r.begin.After(begunBy) && sent.After(last) {
			last = sent
		}
	}
	return last
}

type runningRequest struct {
	begin    time.Time
	lastRead atomic.Int64 // of the body, as a duration since begin
}

// watchBody makes each read of the body of out update lastRead.
func (r *runningRequest) watchBody(out *http.Request) {
	if out.Body != nil && out.Body != http.NoBody {
		out.Body = watchedBody{out.Body, r}
	}
}

type watchedBody struct {
	io.ReadCloser
	request *runningRequest
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.request.lastRead.Store(int64(time.Since(b.request.begin)))
	return n, err
}
