package routes

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// endpoint selects requests for --create, --release or --poll. Unlike a route, it matches only its own path:
// the response to POST /docs/1/comments has the ID of a comment, and not that of a document.
type endpoint struct {
	method   string   // empty for any
	segments []string // of the path; "" is a wildcard
	Subtree  bool     // it also matches everything below the path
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
	return endpoint{method: strings.TrimSpace(method), segments: r.segments, Subtree: restWildcard.MatchString(path)}, rest, nil
}

func (e endpoint) matches(method string, segments []string) bool {
	if e.method != "" && e.method != method {
		return false
	}
	if !e.Subtree && len(segments) != len(e.segments) {
		return false
	}
	return hasPrefix(segments, e.segments, strings.EqualFold)
}

// shadows reports whether the endpoint has a name where r expects the key, as /games/create has for
// /games/{key}.
func (e endpoint) shadows(r *route) bool {
	return r.keySegment >= 0 && r.keySegment < len(e.segments) && e.segments[r.keySegment] != ""
}

// Creation is an endpoint at which the service generates keys.
type Creation struct {
	endpoint
	Kind   string
	source responseSource
}

// Key returns the key in a response, or "" if it has none. The body remains readable.
func (c *Creation) Key(resp *http.Response) (string, error) { return c.source.key(resp) }

// Prepare makes sure that Key can read the response to req.
func (c *Creation) Prepare(req *http.Request) {
	if _, inBody := c.source.(jsonField); inBody {
		req.Header.Set("Accept-Encoding", "identity")
	}
}

const createForms = "must be 'KIND=[METHOD] /path SOURCE', where SOURCE is HEADER:{key}, " +
	"Location:/path/{key}, Set-Cookie:NAME={key} or json:FIELD={key}"

// addCreation adds a value of --create.
func (t *Table) addCreation(text string) error {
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
	if !slices.Contains(t.Kinds, kind) {
		return fmt.Errorf("no --route has the kind %.80q", kind)
	}
	if err := t.checkReachable(e.segments); err != nil {
		return err
	}
	t.creations = append(t.creations, &Creation{e, kind, source})
	return nil
}

// addRelease adds a value of --release.
func (t *Table) addRelease(text string) error {
	e, rest, err := parseEndpoint(text)
	if err != nil {
		return err
	}
	if e.method == "" || rest != "" {
		return errors.New("must be 'METHOD /path', such as 'DELETE /docs/{key}'")
	}
	t.releases = append(t.releases, e)
	return t.checkHasKey(e)
}

// addPoll adds a value of --poll.
func (t *Table) addPoll(text string) error {
	e, rest, err := parseEndpoint(text)
	if err != nil {
		return err
	}
	if rest != "" {
		return errors.New("must be '[METHOD] /path', such as 'GET /rooms/{key}/poll'")
	}
	t.polls = append(t.polls, e)
	return t.checkHasKey(e)
}

// checkHasKey returns an error unless a --route matches the requests of an endpoint.
func (t *Table) checkHasKey(e endpoint) error {
	example := slices.Clone(e.segments)
	for i := range example {
		if example[i] == "" {
			example[i] = "*"
		}
	}
	if e.Subtree {
		example = append(example, "*")
	}
	if r := t.find(example, strings.EqualFold); r == nil || r.kind == "" {
		return errors.New("no --route matches that path")
	}
	return nil
}

// findCreation returns the first creation that matches a request, or the request that a CORS
// preflight announces. It returns nil if there is none.
func (t *Table) findCreation(req *http.Request, segments []string) *Creation {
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

// HasRotations reports whether a request with a key can match --create.
func (t *Table) HasRotations() bool {
	return slices.ContainsFunc(t.creations, func(c *Creation) bool {
		var example []string
		for _, s := range c.segments {
			example = append(example, cmp.Or(s, "*"))
		}
		r := t.find(example, equal)
		hasKey := r != nil && r.kind != "" && !c.shadows(r)
		return hasKey || c.Subtree
	})
}
