package agent

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Why the agent releases a key early. These are labels of a metric.
const (
	releaseRejected = "rejected"
	releaseService  = "service"
)

// usageTable releases the keys for which the service has rejected every request. A request enters
// the table before the member admits it, so none can be accepted while its key is being released.
type usageTable struct {
	client *lookupclient.Client
	report *reporter

	mu   sync.Mutex
	keys map[placement.Identity]*keyUsage // those with a request or an activation
}

type keyUsage struct {
	requests   int // running, including those that wait or are forwarded
	lastUsed   time.Time
	activation *lookupclient.Activation // nil until the service has had a request
	hasState   bool                     // the service may have state for activation
	checked    bool                     // keepIfMoved has started for activation
	expiry     keyExpiry
}

// enter counts a request for id, until leave is called.
func (t *usageTable) enter(id placement.Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.keys[id] == nil {
		t.keys[id] = &keyUsage{}
	}
	t.keys[id].requests++
}

func (t *usageTable) leave(id placement.Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.keys[id]
	u.requests--
	u.lastUsed = time.Now()
	switch {
	case u.requests > 0:
	case u.activation == nil:
		delete(t.keys, id)
	case u.expiry.hasPassed() && !u.activation.Kept():
		t.release(u.activation, releaseService)
		delete(t.keys, id)
	case u.hasState || u.activation.Kept():
	case !u.checked:
		u.checked = true
		u.requests++
		go t.keepIfMoved(u, u.activation)
	default:
		t.release(u.activation, releaseRejected)
		delete(t.keys, id)
	}
}

// keepIfMoved exempts a key whose release would undo a move: its next request would place it on
// its previous owner. It also exempts the key if the servers do not respond, because they could not
// place it again. The call counts as one of u's requests.
func (t *usageTable) keepIfMoved(u *keyUsage, a *lookupclient.Activation) {
	defer t.leave(a.Identity)
	req := &apiv1.LookupRequest{Kind: a.Identity.Kind, Key: a.Identity.Key}
	resp, err := apiv1.NewPlacementsClient(t.client.Conn()).Lookup(a.Context(), req)
	keep := err != nil || resp.GetPlacement().GetReason() == placement.ReasonMoved.String()
	t.mu.Lock()
	defer t.mu.Unlock()
	if keep && u.activation == a {
		u.hasState = true
	}
}

// record records the outcome of a request that has entered the table.
func (t *usageTable) record(a *lookupclient.Activation, leftState bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.keys[a.Identity]
	if u.activation == nil || u.activation.Epoch < a.Epoch {
		u.activation, u.hasState, u.checked = a, false, false
		context.AfterFunc(a.Context(), func() { t.discard(a) })
	}
	u.hasState = u.hasState || leftState
}

// discard removes an activation that has ended.
func (t *usageTable) discard(a *lookupclient.Activation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u := t.keys[a.Identity]; u != nil && u.activation == a {
		u.activation = nil
		u.expiry.stopTimer()
		u.expiry = keyExpiry{}
		if u.requests == 0 {
			delete(t.keys, a.Identity)
		}
	}
}

func (t *usageTable) release(a *lookupclient.Activation, reason string) {
	t.report.released.WithLabelValues(reason).Inc()
	a.Stop()
}

// stopIfIdle stops a if it has had no request for timeout. It returns when to check again.
func (t *usageTable) stopIfIdle(a *lookupclient.Activation, timeout time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u := t.keys[a.Identity]; u != nil && u.requests == 0 {
		if left := timeout - time.Since(u.lastUsed); left > 0 {
			return left
		}
		a.Stop()
	}
	return timeout
}

// isRejection reports whether a status indicates that the request left no state in the service. A
// conflict, a lock and a rate limit are evidence of state.
func isRejection(status int) bool {
	switch status {
	case http.StatusConflict, http.StatusLocked, http.StatusTooManyRequests:
		return false
	}
	return status/100 == 4
}
