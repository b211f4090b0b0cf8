package keys

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/cmd/internal/agent/routes"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file says why a key is released: see decide. Apart from that, the member releases a key that
// has had no request for --idle-timeout (a created key only after SIGTERM), that is moved or drained,
// or whose activate or start hook has failed. All keys end with a run of the service.

// HeaderRelease is the header with which a response ends its key.
const HeaderRelease = "Berth-Release"

type reason int

const (
	keep     reason = iota
	ended           // the service has ended the key
	expired         // its cookie has expired, or was replaced or deleted
	idle            // a created key has had no request for its timeout
	notFound        // the service has no such key, and another copy may be asked to create it
	rejected        // the service has rejected all its requests, so it is released if room is needed
)

var metricLabels = map[reason]string{ended: "service", expired: "service", notFound: "rejected", rejected: "rejected"}

// usage is what the responses show about a key.
type usage struct {
	requested bool
	hasState  bool // a request was not rejected, or the key is exempt from that rule
	missing   bool // a response had status 404 or 410
	denied    bool // a request got another rejection, which may have left state
	ended     bool
	created   bool
	tentative bool // an error response has created it, and no request for it has succeeded
	shared    bool // the service gave it to several clients, so one client's cookie does not end it
	cookie    routes.Cookie
}

// isRejected reports whether the service has rejected all requests for the key.
func (u *usage) isRejected() bool { return u.requested && !u.hasState }

// isNotFound reports whether all those rejections had status 404 or 410.
func (u *usage) isNotFound() bool { return u.isRejected() && u.missing && !u.denied }

// decide returns why a key is released, and when. The time may have passed. inUse indicates a request,
// an open socket or an always-on key.
func decide(c *Config, u *usage, inUse bool, lastUsed time.Time) (reason, time.Time) {
	timeout := c.CreatedIdleTimeout
	if u.tentative && c.IdleTimeout > 0 {
		timeout = min(c.IdleTimeout, cmp.Or(timeout, c.IdleTimeout))
	}
	canIdle, idleAt := u.created && timeout > 0, lastUsed.Add(timeout)
	canExpire := !u.shared && !u.cookie.End.IsZero()
	switch {
	case u.ended:
		return ended, lastUsed
	case inUse:
	case canExpire && (!canIdle || u.cookie.End.Before(idleAt)):
		return expired, u.cookie.End
	case canIdle:
		return idle, idleAt
	case u.isNotFound() && c.NotFoundMax == 0:
		return notFound, lastUsed
	case u.isRejected():
		return rejected, lastUsed
	}
	return keep, time.Time{}
}

// Observe records the response to a request for a key. resp is nil if there was none.
func (t *Table) Observe(a *lookupclient.Activation, to routes.Target, resp *http.Response) {
	t.update(a, func(r *record) {
		r.requested = true
		r.hasState = r.hasState || resp == nil || !isRejection(resp)
		if resp == nil {
			return
		}
		if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusGone {
			r.missing = true
		} else if resp.Request.Method != http.MethodOptions { // a browser sends it before a request
			r.denied = true
		}
		r.tentative = r.tentative && resp.StatusCode >= http.StatusBadRequest
		if to.Secret {
			r.cookie.Follow(a.Identity, to.Creation, resp)
		}
	})
}

// EndsKey reports whether the service ends a key with a response.
func EndsKey(to routes.Target, resp *http.Response) bool {
	matchesRelease := to.Releases && resp.StatusCode/100 == 2
	return matchesRelease || strings.EqualFold(resp.Header.Get(HeaderRelease), "true")
}

// End releases a key that the service has ended.
func (t *Table) End(a *lookupclient.Activation) {
	t.update(a, func(r *record) { r.ended = true })
}

// ObserveCreation records the response that has created a key, and reports whether it was the first.
func (t *Table) ObserveCreation(a *lookupclient.Activation, from *routes.Creation, resp *http.Response) (first bool) {
	t.update(a, func(r *record) {
		if first = !r.created; first {
			r.tentative = resp.StatusCode >= http.StatusBadRequest
		}
		r.created, r.hasState = true, true
		r.shared = !first
		r.cookie.Follow(a.Identity, from, resp)
	})
	return first
}

// ObserveAlarm records that the service has worked on a key without a request.
func (t *Table) ObserveAlarm(a *lookupclient.Activation) {
	t.update(a, func(r *record) { r.hasState = true })
}

// ObservePastDeadline records the deadline that remains after a key's alarm, although it has passed. It
// returns for how long that has been the same.
func (t *Table) ObservePastDeadline(a *lookupclient.Activation, deadline time.Time) (unchangedFor time.Duration) {
	t.update(a, func(r *record) {
		if !r.pastDeadline.Equal(deadline) {
			r.pastDeadline, r.pastSince = deadline, time.Now()
		}
		unchangedFor = time.Since(r.pastSince)
	})
	return unchangedFor
}

// isRejection is false for a conflict, a lock and a rate limit, which are evidence of state.
func isRejection(resp *http.Response) bool {
	showsState := slices.Contains([]int{http.StatusConflict, http.StatusLocked, http.StatusTooManyRequests}, resp.StatusCode)
	return resp.Request.Method == http.MethodOptions || (resp.StatusCode/100 == 4 && !showsState)
}

// settle applies decide after each change of an entry. The caller holds mu.
func (t *Table) settle(id placement.Identity, e *entry) {
	if e.record == nil {
		if e.requests == 0 {
			delete(t.entries, id)
		}
		return
	}
	a := e.activation
	switch why, at := t.reconsider(e); {
	case why == keep:
	case (why == rejected || why == notFound) && !e.checked:
		e.checked = true
		e.requests++
		go t.checkRejected(a)
	case why == rejected:
		e.inRejected = e.kind.rejected.PushBack(e)
		if e.isNotFound() {
			e.inNotFound = e.kind.notFound.PushBack(e)
		}
		t.Notify() // a linger does not wait for it
	case time.Until(at) > 0:
		e.timer = time.AfterFunc(time.Until(at), func() { t.update(a, func(*record) {}) })
	default:
		t.release(e.record, why)
	}
	t.makeRoom()
}

// reconsider discards the previous decision about a key, and returns a new one.
func (t *Table) reconsider(e *entry) (reason, time.Time) {
	t.unschedule(e.record)
	if e.released || e.state > Serving {
		return keep, time.Time{}
	}
	return decide(&t.config, &e.usage, e.requests > 0 || e.activation.Kept(), e.lastUsed)
}

func (t *Table) unschedule(r *record) {
	if r.timer != nil {
		r.timer.Stop()
	}
	if r.inRejected != nil {
		r.kind.rejected.Remove(r.inRejected)
	}
	if r.inNotFound != nil {
		r.kind.notFound.Remove(r.inNotFound)
	}
	r.timer, r.inRejected, r.inNotFound = nil, nil, nil
}

func (t *Table) release(r *record, why reason) {
	if label := metricLabels[why]; label != "" {
		t.config.Released.WithLabelValues(label).Inc()
	}
	r.released = true
	t.counts.staying--
	r.kind.staying--
	r.activation.Stop()
}

// checkRejected exempts a key whose release would undo a move: its next request would place it on
// its previous owner. It also exempts the key if the servers do not respond, because they could not
// place it again. The call counts as one of the key's requests.
func (t *Table) checkRejected(a *lookupclient.Activation) {
	defer t.Leave(a.Identity)
	req := &apiv1.LookupRequest{Kind: a.Identity.Kind, Key: a.Identity.Key}
	resp, err := apiv1.NewPlacementsClient(t.config.Client.Conn()).Lookup(a.Context(), req)
	kind, _, _ := t.config.Client.Kind(a.Context(), req.Kind)
	t.update(a, func(r *record) {
		r.hasState = r.hasState || err != nil || resp.GetPlacement().GetReason() == placement.ReasonMoved.String()
		r.kind.capacity = int(kind.MemberCapacity)
	})
}
