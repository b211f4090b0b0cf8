package agent

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/berth/berth/placement"
)

// route matches a path and everything below it, and says where a request's key is.
type route struct {
	flag, text string   // as the user wrote it
	kind       string   // empty if the requests need no key
	segments   []string // of the path; "" is a wildcard

	// The key is in one of these.
	keySegment    int  // an index into segments, or -1
	keyIsRest     bool // the key continues to the end of the path
	query, header string
}

var (
	wildcardSegment = regexp.MustCompile(`^\{\w+\}$`)
	literalSegment  = regexp.MustCompile(`^[\pL\pN._~:@+$!=-]+$`)
	queryName       = regexp.MustCompile(`^[\w.~-]+$`)
)

const routeForms = "must be KIND=/path/{key}, KIND=/path?NAME={key} or 'KIND=/path HEADER:{key}'"

// parseRoute parses the value of --route.
func parseRoute(text string) (*route, error) {
	kind, path, ok := strings.Cut(text, "=")
	r := &route{flag: "route", text: text, kind: strings.TrimSpace(kind), keySegment: -1}
	if !ok || strings.Count(path, "{key}")+strings.Count(path, "{key...}") != 1 {
		return nil, errors.New(routeForms + ", with exactly one {key}")
	}
	if err := placement.ValidateKind(r.kind); err != nil {
		return nil, err
	}
	path, header, hasHeader := strings.Cut(strings.TrimSpace(path), " ")
	path, query, hasQuery := strings.Cut(path, "?")
	if hasHeader {
		name, value, _ := strings.Cut(strings.TrimSpace(header), ":")
		r.header = http.CanonicalHeaderKey(name)
		if strings.TrimSpace(value) != "{key}" || !httpguts.ValidHeaderFieldName(name) {
			return nil, errors.New(routeForms)
		}
		if strings.HasPrefix(r.header, "Berth-") || r.header == "Host" {
			return nil, fmt.Errorf("the header %s cannot hold the key", r.header)
		}
	}
	if hasQuery {
		r.query, ok = strings.CutSuffix(query, "={key}")
		if !ok || !queryName.MatchString(r.query) {
			return nil, errors.New(routeForms)
		}
	}
	return r, r.parsePath(path)
}

// parsePrefix parses the value of --pass or --hooks.
func parsePrefix(flag, text string) (*route, error) {
	if strings.Contains(text, "{") {
		return nil, errors.New("must be a path without wildcards")
	}
	r := &route{flag: flag, text: text, keySegment: -1}
	return r, r.parsePath(text)
}

func (r *route) parsePath(path string) error {
	if !strings.HasPrefix(path, "/") {
		return errors.New("the path must start with /")
	}
	if path == "/" {
		return nil
	}
	for i, s := range strings.Split(strings.TrimSuffix(path[1:], "/"), "/") {
		switch {
		case r.keyIsRest:
			return errors.New("{key...} must be the last segment")
		case s == "{key}" || s == "{key...}":
			r.keySegment, r.keyIsRest, s = i, s != "{key}", ""
		case wildcardSegment.MatchString(s):
			s = ""
		case !literalSegment.MatchString(s) || isDotSegment(s):
			return fmt.Errorf("the segment %q is neither a plain name nor a wildcard such as {key}", s)
		}
		r.segments = append(r.segments, s)
	}
	return nil
}

// compareRoutes puts the more specific route first: at the first difference, a name precedes a
// wildcard, and both precede the end. It returns zero if the routes match the same paths.
func compareRoutes(a, b *route) int {
	rank := func(r *route, i int) string {
		switch {
		case i >= len(r.segments):
			return "2"
		case r.segments[i] == "":
			return "1"
		}
		return "0" + strings.ToLower(r.segments[i])
	}
	for i := range max(len(a.segments), len(b.segments)) {
		if c := cmp.Compare(rank(a, i), rank(b, i)); c != 0 {
			return c
		}
	}
	return 0
}

// routeTable holds the routes and the prefixes of --pass.
type routeTable struct {
	routes []*route // the most specific first
	hooks  *route   // nil without --hooks
}

func newRouteTable(c *Config) (*routeTable, error) {
	t := &routeTable{}
	var errs []error
	if len(c.Routes) == 0 {
		errs = append(errs, errors.New("--route is required, for example --route 'doc=/docs/{key}'"))
	}
	if c.Hooks != "" {
		if hooks, err := parsePrefix("hooks", c.Hooks); err != nil || len(hooks.segments) == 0 {
			errs = append(errs, invalid("hooks", c.Hooks, "must be a path below /, such as /berth"))
		} else {
			t.hooks = hooks
		}
	}
	add := func(flag, text string, r *route, err error) {
		if err == nil {
			err = t.add(r)
		}
		if err != nil {
			errs = append(errs, invalid(flag, text, "%v", err))
		}
	}
	for _, text := range c.Routes {
		r, err := parseRoute(text)
		add("route", text, r, err)
	}
	for _, text := range c.Pass {
		r, err := parsePrefix("pass", text)
		add("pass", text, r, err)
	}
	return t, errors.Join(errs...)
}

func (t *routeTable) add(r *route) error {
	if t.isHook(r.segments) {
		return fmt.Errorf("it is below --hooks %s, which no request may reach", t.hooks.text)
	}
	i, found := slices.BinarySearchFunc(t.routes, r, compareRoutes)
	if found {
		return fmt.Errorf("it matches the same paths as --%s %q", t.routes[i].flag, t.routes[i].text)
	}
	t.routes = slices.Insert(t.routes, i, r)
	return nil
}
