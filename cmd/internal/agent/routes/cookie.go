package routes

import (
	"net/http"
	"strings"
	"time"

	"github.com/berth/berth/placement"
)

// cookieMargin covers the rounding of a cookie's expiry, and requests that are in flight then.
const cookieMargin = 5 * time.Second

// Cookie is what the responses so far show about the cookie that holds a key.
type Cookie struct {
	scope string // its name, domain and path; empty if the key has never had one
	// End is when its client stops sending it, or zero for never.
	End time.Time
}

// Follow applies the cookies of a response for id. If the key has never had a cookie, only a request
// that matches --create affects it. c is nil for any other.
func (k *Cookie) Follow(id placement.Identity, c *Creation, resp *http.Response) {
	for _, line := range resp.Header["Set-Cookie"] {
		pair, attributes, _ := strings.Cut(line, ";")
		name, _, _ := strings.Cut(pair, "=")
		cookie, err := http.ParseSetCookie(name + "=;" + attributes) // browsers accept more values
		if err != nil {
			continue
		}
		scope := cookie.Name + ";" + cookie.Domain + ";" + cookie.Path
		key := cookieKey(pair, cookie.Name)
		creates := c != nil && c.Kind == id.Kind && c.source == setCookie(cookie.Name)
		issues := creates && key != "" && !deletesCookie(line)
		switch {
		case key == id.Key && (issues || scope == k.scope):
			k.scope, k.End = scope, expiryOf(cookie)
		case scope == k.scope, k.scope == "" && issues:
			k.End = time.Now()
		}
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
