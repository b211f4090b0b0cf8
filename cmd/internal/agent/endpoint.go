package agent

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// endpoint selects requests for --create or --release. Unlike a route, it matches only its own path:
// the response to POST /docs/1/comments has the ID of a comment, and not that of a document.
type endpoint struct {
	method   string   // empty for any
	segments []string // of the path; "" is a wildcard
	subtree  bool     // it also matches everything below the path
}

var (
	methodPrefix = regexp.MustCompile(`^[A-Z]+ +`)
	restWildcard = regexp.MustCompile(`/\{\w+\.\.\.\}$`)
)

// parseEndpoint parses "[METHOD] /path", and returns the text that follows.
func parseEndpoint(text string) (e endpoint, rest string, err error) {
	text = strings.TrimSpace(text)
	method := methodPrefix.FindString(text)
	path, rest, _ := strings.Cut(text[len(method):], " ")
	var r route
	if err := r.parsePath(restWildcard.ReplaceAllString(path, "/")); err != nil {
		return e, "", err
	}
	return endpoint{method: strings.TrimSpace(method), segments: r.segments, subtree: restWildcard.MatchString(path)}, rest, nil
}

func (e endpoint) matches(method string, segments []string) bool {
	if e.method != "" && e.method != method {
		return false
	}
	if !e.subtree && len(segments) != len(e.segments) {
		return false
	}
	return hasPrefix(segments, e.segments, strings.EqualFold)
}

// shadows reports whether the endpoint has a name where r expects the key, as /games/create has for
// /games/{key}.
func (e endpoint) shadows(r *route) bool {
	return r.keySegment >= 0 && r.keySegment < len(e.segments) && e.segments[r.keySegment] != ""
}

// creation is an endpoint at which the service generates keys.
type creation struct {
	endpoint
	kind   string
	source responseSource
}

const createForms = "must be 'KIND=[METHOD] /path SOURCE', where SOURCE is HEADER:{key}, " +
	"Location:/path/{key}, Set-Cookie:NAME={key} or json:FIELD={key}"

// addCreation adds a value of --create.
func (t *routeTable) addCreation(text string) error {
	kind, pattern, _ := strings.Cut(text, "=")
	kind = strings.TrimSpace(kind)
	if strings.Count(pattern, "{key}") != 1 {
		return errors.New(createForms)
	}
	e, rest, err := parseEndpoint(pattern)
	if err != nil {
		return err
	}
	source, err := parseResponseSource(rest)
	if err != nil {
		return err
	}
	if !slices.Contains(t.kinds, kind) {
		return fmt.Errorf("no --route has the kind %.80q", kind)
	}
	if err := t.checkReachable(e.segments); err != nil {
		return err
	}
	t.creations = append(t.creations, &creation{e, kind, source})
	return nil
}

// addRelease adds a value of --release.
func (t *routeTable) addRelease(text string) error {
	e, rest, err := parseEndpoint(text)
	if err != nil {
		return err
	}
	if e.method == "" || rest != "" {
		return errors.New("must be 'METHOD /path', such as 'DELETE /docs/{key}'")
	}
	example := slices.Clone(e.segments)
	for i := range example {
		if example[i] == "" {
			example[i] = "*"
		}
	}
	if e.subtree {
		example = append(example, "*")
	}
	if r := t.find(example, strings.EqualFold); r == nil || r.kind == "" {
		return errors.New("no --route matches that path")
	}
	t.releases = append(t.releases, e)
	return nil
}

// findCreation returns the first creation that matches a request, or the request that a CORS
// preflight announces. It returns nil if there is none.
func (t *routeTable) findCreation(req *http.Request, segments []string) *creation {
	method := req.Method
	if isPreflight(req) {
		method = req.Header.Get(headerPreflightMethod)
	}
	for _, c := range t.creations {
		if c.matches(method, segments) {
			return c
		}
	}
	return nil
}

const headerPreflightMethod = "Access-Control-Request-Method"

// isPreflight reports whether req is a CORS preflight, which has no cookies or custom headers.
func isPreflight(req *http.Request) bool {
	return req.Method == http.MethodOptions && req.Header[headerPreflightMethod] != nil
}
