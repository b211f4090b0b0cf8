package routes

import (
	"cmp"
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

// Rejection is the response to a request that the agent does not pass on.
type Rejection struct {
	Status int
	Text   string
}

var (
	noRoute       = &Rejection{http.StatusNotFound, "no route matches this path"}
	ambiguousPath = badRequest("the path is ambiguous: once normalized, it matches another route")
)

func badRequest(format string, args ...any) *Rejection {
	return &Rejection{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

// Target is what a request is for.
type Target struct {
	// ID has no key if any copy that hosts its kind may serve the request.
	ID       placement.Identity
	Secret   bool      // the key is a cookie, so it is not logged
	Creation *Creation // non-nil if the response may have a new key
	Releases bool      // a successful response ends the key
	IsPoll   bool      // it has a key, and ends when that key stops
}

// Match returns the target of a request.
func (t *Table) Match(req *http.Request) (Target, *Rejection) {
	if !strings.HasPrefix(req.URL.EscapedPath(), "/") {
		return Target{}, noRoute
	}
	segments := splitPath(req.URL)
	normalized, dots := normalize(segments)
	if t.isHook(normalized) {
		return Target{}, noRoute
	}
	if dots {
		return Target{}, badRequest("the path has a . or .. segment")
	}
	r := t.find(segments, equal)
	c := t.findCreation(req, normalized)
	if r == nil && c == nil {
		return Target{}, t.explainMiss(segments)
	}
	if other := t.find(normalized, strings.EqualFold); other != nil && other != r && other.kind != "" {
		return Target{}, ambiguousPath
	}

	var to Target
	if !isPreflight(req) {
		to.Creation = c
	}
	switch {
	case r == nil || r.kind == "":
		to.ID.Kind = t.Kinds[0]
	case c != nil && c.shadows(r):
		if !hasPrefix(segments, c.segments, equal) { // /games/CREATE may be the path of a key
			return Target{}, ambiguousPath
		}
	default:
		var rejected *Rejection
		optional := r.optional || c != nil || isPreflight(req)
		if to.ID, rejected = r.identity(req, segments, optional); rejected != nil {
			return Target{}, rejected
		}
		_, to.Secret = r.source.(cookieSource)
		matches := func(e endpoint) bool { return e.matches(req.Method, normalized) }
		to.Releases = slices.ContainsFunc(t.releases, matches)
		to.IsPoll = to.ID.Key != "" && slices.ContainsFunc(t.polls, matches)
	}
	if c != nil && to.ID.Key == "" {
		to.ID.Kind = c.Kind
	}
	return to, nil
}

func equal(a, b string) bool { return a == b }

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

func (t *Table) isHook(segments []string) bool {
	return t.hooks != nil && hasPrefix(segments, t.hooks.segments, strings.EqualFold)
}

// hasPrefix reports whether segments starts with pattern, in which "" matches any but an empty one.
func hasPrefix(segments, pattern []string, equal func(a, b string) bool) bool {
	return len(segments) >= len(pattern) && slices.EqualFunc(segments[:len(pattern)], pattern, func(s, want string) bool {
		return s != "" && (want == "" || equal(s, want))
	})
}

func (t *Table) find(segments []string, equal func(a, b string) bool) *route {
	for _, r := range t.routes {
		if hasPrefix(segments, r.segments, equal) {
			return r
		}
	}
	return nil
}

// explainMiss tells a path that lacks only its key from one that has no route.
func (t *Table) explainMiss(segments []string) *Rejection {
	for _, r := range t.routes {
		i := r.keySegment
		matchesUpToKey := i >= 0 && hasPrefix(segments, r.segments[:i], strings.EqualFold)
		if matchesUpToKey && (len(segments) == i || segments[i] == "") {
			return badRequest("the key is missing from the path")
		}
	}
	return noRoute
}

// identity reads the key of a request that matches r. If an optional key is missing or empty, the
// result has only the kind.
func (r *route) identity(req *http.Request, segments []string, optional bool) (id placement.Identity, _ *Rejection) {
	for i := range r.segments {
		if strings.Contains(segments[i], "/") && (i != r.keySegment || !r.keyIsRest) {
			return id, badRequest("the path has an encoded slash in segment %d", i+1)
		}
	}
	var keys []string
	switch {
	case r.source != nil:
		var err error
		if keys, err = r.source.keys(req); err != nil {
			return id, badRequest("%.300v", err)
		}
	case r.keyIsRest:
		keys = []string{strings.Join(segments[r.keySegment:], "/")}
	default:
		keys = segments[r.keySegment:][:1]
	}
	if optional && cmp.Or(keys...) == "" {
		return placement.Identity{Kind: r.kind}, nil
	}
	if len(keys) != 1 {
		return id, badRequest("the request must have its key in %s exactly once, not %d times", r.source, len(keys))
	}
	id = placement.Identity{Kind: r.kind, Key: keys[0]}
	if err := id.Validate(); err != nil {
		return id, badRequest("%.300v", err)
	}
	return id, nil
}
