package faultapp

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// workload is the user's description of the service's route.
type workload struct {
	write   *template
	read    *template // the same as write if its response shows the state
	headers []header
	count   *regexp.Regexp // nil for a set
}

// template is a request with placeholders.
type template struct{ flag, method, path, body string }

type header struct{ name, value string }

var (
	templatePattern     = regexp.MustCompile(`(?s)^\s*([A-Za-z]+)\s+(/\S*)\s*(.*?)\s*$`)
	requestPlaceholders = []string{"{key}", "{value}", "{run}"}
)

func parseWorkload(c *Config) (w *workload, err error) {
	if c.Write == "" {
		return nil, errors.New("--write is required, as in --write 'POST /carts/{key} {value}'")
	}
	w = &workload{}
	if w.write, err = parseTemplate("--write", c.Write, requestPlaceholders...); err != nil {
		return nil, err
	}
	w.read = w.write
	if c.Read != "" {
		if w.read, err = parseTemplate("--read", c.Read, "{key}", "{run}"); err != nil {
			return nil, err
		}
	}
	for _, line := range c.Headers {
		h, ok := parseHeader(line)
		if !ok {
			return nil, errors.New("invalid --header: must be 'NAME: VALUE', in one line")
		}
		if err := checkPlaceholders("--header", line, requestPlaceholders...); err != nil {
			return nil, err
		}
		w.headers = append(w.headers, h)
	}
	if c.Prepare == "" && !strings.Contains(c.Write+strings.Join(c.Headers, " "), "{key}") {
		return nil, errors.New("neither --write nor a --header has {key}: each experiment needs its own keys")
	}
	w.count, err = parseCount(c)
	return w, err
}

func parseTemplate(flag, text string, placeholders ...string) (*template, error) {
	m := templatePattern.FindStringSubmatch(text)
	if m == nil {
		return nil, fmt.Errorf("invalid %s: must be 'METHOD /PATH [BODY]', without a host", flag)
	}
	if _, err := url.ParseRequestURI(m[2]); err != nil {
		return nil, fmt.Errorf("invalid path in %s: %w", flag, errors.Unwrap(err))
	}
	return &template{flag, strings.ToUpper(m[1]), m[2], m[3]}, checkPlaceholders(flag, text, placeholders...)
}

func parseHeader(line string) (h header, ok bool) {
	line, isPseudo := strings.CutPrefix(strings.TrimSpace(line), ":") // as in ":authority: example.com"
	name, value, ok := strings.Cut(line, ":")
	h = header{strings.TrimSpace(name), strings.TrimSpace(value)}
	ok = ok && httpguts.ValidHeaderFieldName(h.name) && httpguts.ValidHeaderFieldValue(h.value)
	if isPseudo {
		h.name = ":" + h.name
	}
	return h, ok
}

// transferHeaders describe the connection or the cache of the browser from which they were copied.
// net/http sets its own, and decompresses a response only if it has.
var transferHeaders = []string{"accept-encoding", "connection", "content-length", "if-modified-since", "keep-alive", "te"}

// appliesTo reports whether a request with the given method gets the header.
func (h header) appliesTo(method string) bool {
	name := strings.ToLower(h.name)
	if name == "if-none-match" {
		return method != http.MethodGet // status 304 has no body
	}
	return !strings.HasPrefix(name, ":") && !slices.Contains(transferHeaders, name)
}

// parseCount returns nil if the service stores sets.
func parseCount(c *Config) (*regexp.Regexp, error) {
	if strings.Contains(c.Write, "{value}") {
		if c.Count != "" {
			return nil, errors.New("--count is for a counter, but {value} in --write selects a set")
		}
		return nil, nil
	}
	pattern, err := regexp.Compile(cmp.Or(c.Count, `^\s*(\d+)\s*$`))
	if err != nil {
		return nil, fmt.Errorf("invalid --count: %w", err)
	}
	if pattern.NumSubexp() > 1 {
		return nil, fmt.Errorf("invalid --count %q: must have at most one group", c.Count)
	}
	return pattern, nil
}

// hasRead reports whether a key can be read without changing it.
func (w *workload) hasRead() bool { return w.read != w.write }

// requests returns the read, unless the write serves as the read, and the write.
func (w *workload) requests() []*template { return slices.Compact([]*template{w.read, w.write}) }

// findCount returns the counter in a response, or nil.
func (w *workload) findCount(body string) *int64 {
	m := w.count.FindStringSubmatch(body)
	if m == nil {
		return nil
	}
	n, err := strconv.ParseInt(m[len(m)-1], 10, 64)
	if err != nil {
		return nil
	}
	return &n
}

// newRequest fills in the template. The replacements need no escaping in a URL or in JSON.
func (t *template) newRequest(ctx context.Context, address string, headers []header, fill *strings.Replacer) (*http.Request, error) {
	body := fill.Replace(t.body)
	r, err := http.NewRequestWithContext(ctx, t.method, "http://"+address+fill.Replace(t.path), strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	for _, h := range headers {
		if h.appliesTo(t.method) {
			r.Header.Add(h.name, fill.Replace(h.value))
		}
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	if body != "" && r.Header.Get("Content-Type") == "" {
		r.Header.Set("Content-Type", contentType(body))
	}
	return r, nil
}

func contentType(body string) string {
	switch {
	case json.Valid([]byte(body)):
		return "application/json"
	case strings.Contains(body, "="):
		return "application/x-www-form-urlencoded"
	}
	return "text/plain"
}
