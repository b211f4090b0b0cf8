package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
)

// This file implements --poll. A stopping key admits no requests while it waits for the running ones,
// and the agent cannot tell a poll from a slow request. So the user declares the polls, and they end
// as event streams do: when their key stops, or an agent that carries them shuts down.

const (
	// pollGrace lets a poll finish that has its result already. Event streams get the same.
	pollGrace = 500 * time.Millisecond
	// noticeableWait is how long requests must wait behind another before the agent warns.
	noticeableWait = 2 * time.Second
)

var errPollEnded = errors.New("the poll was ended because its key or an agent stops; send it again")

// servePoll routes a declared poll, which ends when this agent closes its ports.
func (f *frontend) servePoll(w http.ResponseWriter, req *http.Request) {
	ctx, cancel := context.WithCancelCause(req.Context())
	defer cancel(nil)
	defer context.AfterFunc(f.pollsEnded, func() { cancel(errPollEnded) })()
	f.backend.Load().keyed.ServeHTTP(w, req.WithContext(ctx))
}

// endWithKey ends a declared poll when its key stops. get is nil unless --repeat-get-after applies to
// it. The caller must call done after the request.
func (p *serviceProxy) endWithKey(r *service.Request, get *repeatableGet) (done func()) {
	running, done := context.WithCancel(context.Background())
	go func() {
		select {
		case <-running.Done():
		case <-r.Activation.Stopping():
		}
		if !ctxtime.Wait(running, pollGrace) {
			return
		}
		if get != nil && !get.decided.Swap(true) {
			r.Cancel(errGetMoved)
			return
		}
		r.Cancel(errPollEnded)
		if ctxtime.Wait(running, pollGrace) { // its handler waits for the client
			p.Requests.Abort(r, errPollEnded)
		}
	}()
	return done
}

// respondToEndedPoll responds and returns true if the agent has ended the request as a poll. That is
// part of each stop, so it counts as no error.
func respondToEndedPoll(w http.ResponseWriter, req *http.Request) bool {
	ended := errors.Is(context.Cause(req.Context()), errPollEnded)
	if ended {
		http.Error(w, "berth agent: "+errPollEnded.Error(), http.StatusBadGateway)
	}
	return ended
}

// warnIfOthersWaited is called at the end of a request for a key that is no declared poll.
func (f *frontend) warnIfOthersWaited(req *http.Request, a *lookupclient.Activation) {
	if time.Since(accessOf(req).begin) < noticeableWait {
		return
	}
	if waited := f.keys.LongestWait(a); waited >= noticeableWait {
		f.report.warn("requests have waited behind this one while its key stopped; "+
			"if it is a long poll or a feed, declare it with --poll",
			"method", fmt.Sprintf("%.32s", req.Method),
			"path", fmt.Sprintf("%.1024s", req.URL.EscapedPath()),
			"waited", waited.Round(time.Millisecond))
	}
}
