package agent

import (
	"net/http"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file releases the created keys that no client will send again.

// cookieMargin covers the rounding of a cookie's expiry, and requests that are in flight then.
const cookieMargin = 5 * time.Second

// keyExpiry is what ends a created key. The mutex of the usage table guards it.
type keyExpiry struct {
	scope  string    // the name, domain and path of the key's cookie; empty if it has none
	shared bool      // the service gave the key to several clients, so one client's cookie does not end it
	at     time.Time // zero for never
	timer  *time.Timer
}

func (e *keyExpiry) hasPassed() bool { return !e.shared && !e.at.IsZero() && !time.Now().Before(e.at) }

func (e *keyExpiry) stopTimer() {
	if e.timer != nil {
		e.timer.Stop()
	}
}

// followCookie applies the cookies of a response to id, which must have entered the table. A key that
// has never had a cookie is affected only if the request matches --create.
func (t *usageTable) followCookie(id placement.Identity, c *creation, resp *http.Response) {
	lines := resp.Header["Set-Cookie"]
	if len(lines) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := &t.keys[id].expiry
	for _, line := range lines {
		pair, attributes, _ := strings.Cut(line, ";")
		name, _, _ := strings.Cut(pair, "=")
		cookie, err := http.ParseSetCookie(name + "=;" + attributes) // browsers accept more values
		if err != nil {
			continue
		}
		scope := cookie.Name + ";" + cookie.Domain + ";" + cookie.Path
		key := cookieKey(pair, cookie.Name)
		creates := c != nil && c.kind == id.Kind && c.source == setCookie(cookie.Name)
		issues := creates && key != "" && !deletesCookie(line)
		switch {
		case key == id.Key && (issues || scope == e.scope):
			e.scope, e.at = scope, expiryOf(cookie)
		case scope == e.scope, e.scope == "" && issues:
			e.at = time.Now()
		}
	}
	e.stopTimer()
	if left := time.Until(e.at); left > 0 {
		e.timer = time.AfterFunc(left, func() {
			t.enter(id)
			t.leave(id)
		})
	}
}

// expiryOf returns the zero time for a cookie that lasts until the browser closes.
func expiryOf(c *http.Cookie) time.Time {
	const maxAgeMax = 1<<31 - 1 // avoids an overflow
	switch {
	case c.MaxAge != 0:
		return time.Now().Add(time.Duration(min(c.MaxAge, maxAgeMax))*time.Second + cookieMargin)
	case c.Expires.IsZero():
		return time.Time{}
	}
	return c.Expires.Add(cookieMargin)
}

// markShared records that the service has given the key of a to another client.
func (t *usageTable) markShared(a *lookupclient.Activation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys[a.Identity].expiry.shared = true
}
