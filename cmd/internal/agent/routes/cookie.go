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
	scope string // see scopeOf; empty if the key has never had a cookie
	// End is when its client stops sending it, or zero for never.
	End time.Time
}

// Follow updates k, the cookie of id, from the cookies that a response sets. c is the --create rule
// that the request matches, or nil. Only such a request affects a key that has never had a cookie.
func (k *Cookie) Follow(id placement.Identity, c *Creation, resp *http.Response) {
	for _, line := range resp.Header["Set-Cookie"] {
		cookie, key, err := parseSetCookie(line)
		if err != nil {
			continue
		}
		scope := scopeOf(cookie)
		sameCookie := scope == k.scope
		namedByRule := c != nil && c.Kind == id.Kind && c.source == setCookie(cookie.Name)
		issuesKey := namedByRule && key != "" && !deletesCookie(line)

		// The client gets this key with a new expiry, which has passed if the line deletes the cookie.
		renewed := key == id.Key && (issuesKey || sameCookie)
		// Otherwise the client now holds another key, or none, and will not send this one again. While
		// the scope is unknown, any cookie that issues a key counts as the same cookie.
		replaced := sameCookie || (k.scope == "" && issuesKey)
		switch {
		case renewed:
			k.scope, k.End = scope, expiryOf(cookie)
		case replaced:
			k.End = time.Now()
		}
	}
}

// parseSetCookie returns the name and attributes in a Set-Cookie line, and the key in its value.
// It hides the value from net/http, which rejects some values that browsers accept.
func parseSetCookie(line string) (cookie *http.Cookie, key string, err error) {
	pair, attributes, _ := strings.Cut(line, ";")
	name, _, _ := strings.Cut(pair, "=")
	cookie, err = http.ParseSetCookie(name + "=;" + attributes)
	if err != nil {
		return nil, "", err
	}
	return cookie, cookieKey(pair, cookie.Name), nil
}

// scopeOf identifies a cookie: a browser replaces the one that has the same name, domain and path.
func scopeOf(c *http.Cookie) string {
	return c.Name + ";" + c.Domain + ";" + c.Path
}

// expiryOf returns when a client stops sending a cookie, or the zero time if the cookie lasts until
// the browser closes.
func expiryOf(c *http.Cookie) time.Time {
	const maxAgeMax = 1<<31 - 1 // in seconds; keeps the Duration from overflowing
	switch {
	case c.MaxAge != 0: // overrides Expires, and is negative for a deletion
		return time.Now().Add(time.Duration(min(c.MaxAge, maxAgeMax))*time.Second + cookieMargin)
	case c.Expires.IsZero():
		return time.Time{}
	}
	return c.Expires.Add(cookieMargin)
}
