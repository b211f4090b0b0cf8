package agent

import (
	"sync"
	"sync/atomic"

	"github.com/berth/berth/lookupclient"
)

// keyHold delays the release of keys, so that a service without hooks can save them on SIGTERM
// before their next owners load them. A key that stops between began and ended stays the member's.
type keyHold struct {
	service      *service
	polls        *pollMover
	began, ended *event
	hadKeys      atomic.Bool // the service may have something to save on SIGTERM
	serving      sync.Map    // the set of each *lookupclient.Activation that may have requests
}

// run implements [lookupclient.Kind.Run]. The member releases a key only after it has returned.
func (h *keyHold) run(a *lookupclient.Activation) {
	h.hadKeys.Store(true)
	h.serving.Store(a, nil)
	<-a.Context().Done() // follows the key's last request
	h.serving.Delete(a)
	if h.began.hasFired() {
		_, end := h.polls.watch(a.Identity, true)
		defer end()
		select {
		case <-h.ended.done:
		case <-h.service.ctx.Done():
			_ = h.service.process.wait() // if it survives, the member is closed by now
		}
	}
}

// holdsAll reports whether the hold is all that keeps the member from releasing its keys.
func (h *keyHold) holdsAll() bool {
	for range h.serving.Range {
		return false
	}
	return h.began.hasFired()
}

// servesOnlyAlwaysOn reports whether keys are left, and none of them will finish by itself.
func (h *keyHold) servesOnlyAlwaysOn() (found bool) {
	for a := range h.serving.Range {
		if !a.(*lookupclient.Activation).Kept() {
			return false
		}
		found = true
	}
	return found
}
