package httpproxy

import (
	"net/url"
	"strings"
)

// RawPath returns the path of u as the client spelled it. If it has a character such as "|",
// [url.URL.EscapedPath] would encode the whole path again, which turns "%2F" into a slash.
func RawPath(u *url.URL) string {
	if decoded, err := url.PathUnescape(u.RawPath); err == nil && decoded == u.Path {
		return u.RawPath
	}
	return u.EscapedPath()
}

// keepRawPath makes a transport send the [RawPath] of u.
func keepRawPath(u *url.URL) {
	if u.RawPath == "" {
		return
	}
	raw := RawPath(u)
	if raw == u.EscapedPath() {
		return
	}
	if !strings.HasPrefix(raw, "//") && !strings.ContainsAny(raw, " ?") {
		u.Opaque = raw
		return
	}
	// net/http cannot send this spelling. Keep at least the segments.
	segments := strings.Split(raw, "/")
	for i, segment := range segments {
		decoded, _ := url.PathUnescape(segment) // RawPath has checked it
		segments[i] = url.PathEscape(decoded)
	}
	u.RawPath = strings.Join(segments, "/")
}
