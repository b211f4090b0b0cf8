package agent

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/berth/berth/placement"
)

// This file finds the identity of a request. Services disagree about what a path means: some decode
// it before they split it, ignore case, or resolve dots. The agent passes the path on unchanged, so
// it rejects one that such a service could read as a hook, or as the path of another key.

// rejection is the response to a request that the agent does not pass on.
type rejection struct {
	status int
	text   string
}

var noRoute = &rejection{http.StatusNotFound, "no route matches this path"}

func badRequest(format string, args ...any) *rejection {
	return &rejection{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

// match returns the identity that a request is for, which is zero below a prefix of --pass.
func (t *routeTable) match(req *http.Request) (placement.Identity, *rejection) {
	var none placement.Identity
	path, ok := strings.CutPrefix(req.URL.EscapedPath(), "/")
	if !ok {
		return none, noRoute
	}
	segments := strings.Split(path, "/")
	for i, s := range segments {
		segments[i], _ = url.PathUnescape(s) // EscapedPath returns a valid encoding
	}
	normalized, dots := normalize(segments)
	if t.isHook(normalized) {
		return none, noRoute
	}
	if dots {
		return none, badRequest("the path has a . or .. segment")
	}
	r := t.find(segments, func(a, b string) bool { return a == b })
	if r == nil {
		return none, t.explainMiss(segments)
	}
	if other := t.find(normalized, strings.EqualFold); other != nil && other != r && other.kind != "" {
		return none, badRequest("the path is ambiguous: once normalized, it matches another route")
	}
	if r.kind == "" {
		return none, nil
	}
	return r.identity(req, segments)
}

// normalize returns the segments as the most lenient service would read them, and reports whether
// it has resolved dots.
func normalize(segments []string) (normalized []string, dots bool) {
	const decodingsMax = 3
	normalized = make([]string, 0, len(segments))
	for _, segment := range segments {
		for range decodingsMax {
			if decoded, err := url.PathUnescape(segment); err == nil {
				segment = decoded
			}
		}
		for s := range strings.FieldsFuncSeq(segment, func(c rune) bool { return c == '/' || c == '\\' }) {
			s, _, _ = strings.Cut(s, ";") // path parameters
			dots = dots || isDotSegment(s)
			if s == ".." {
				normalized = normalized[:max(0, len(normalized)-1)]
			} else if s != "" && s != "." {
				normalized = append(normalized, s)
			}
		}
	}
	return normalized, dots
}

func isDotSegment(s string) bool { return s == "." || s == ".." }

func (t *routeTable) isHook(segments []string) bool {
	return t.hooks != nil && hasPrefix(segments, t.hooks.segments, strings.EqualFold)
}

// hasPrefix reports whether segments starts with pattern, in which "" matches any but an empty one.
func hasPrefix(segments, pattern []string, equal func(a, b string) bool) bool {
	return len(segments) >= len(pattern) && slices.EqualFunc(segments[:len(pattern)], pattern, func(s, want string) bool {
		return s != "" && (want == "" || equal(s, want))
	})
}

func (t *routeTable) find(segments []string, equal func(a, b string) bool) *route {
	for _, r := range t.routes {
		if hasPrefix(segments, r.segments, equal) {
			return r
		}
	}
	return nil
}

// explainMiss tells a path that lacks only its key from one that has no route.
func (t *routeTable) explainMiss(segments []string) *rejection {
	for _, r := range t.routes {
		if i := r.keySegment; i >= 0 && hasPrefix(segments, r.segments[:i], strings.EqualFold) && (len(segments) == i || segments[i] == "") {
			return badRequest("the key is missing from the path")
		}
	}
	return noRoute
}

// identity reads the key of a request that matches r.
func (r *route) identity(req *http.Request, segments []string) (id placement.Identity, _ *rejection) {
	for i := range r.segments {
		if strings.Contains(segments[i], "/") && (i != r.keySegment || !r.keyIsRest) {
			return id, badRequest("the path has an encoded slash in segment %d", i+1)
		}
	}
	var keys []string
	switch {
	case r.query != "":
		query, err := url.ParseQuery(req.URL.RawQuery)
		if err != nil {
			return id, badRequest("invalid query: %v", err)
		}
		keys = query[r.query]
	case r.header != "":
		for name, values := range req.Header {
			if sameHeader(name, r.header) {
				keys = append(keys, values...)
			}
		}
	case r.keyIsRest:
		keys = []string{strings.Join(segments[r.keySegment:], "/")}
	default:
		keys = segments[r.keySegment:][:1]
	}
	if len(keys) != 1 {
		return id, badRequest("the request must have its key in %s exactly once, not %d times", r.query+r.header, len(keys))
	}
	id = placement.Identity{Kind: r.kind, Key: keys[0]}
	if err := id.Validate(); err != nil {
		return id, badRequest("%.300v", err)
	}
	return id, nil
}

// sameHeader reports whether a service may read two header names as one. CGI and WSGI do not tell
// an underscore from a dash.
func sameHeader(a, b string) bool {
	return len(a) == len(b) && strings.EqualFold(strings.ReplaceAll(a, "_", "-"), strings.ReplaceAll(b, "_", "-"))
}
