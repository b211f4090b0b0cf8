package routes

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// keySource is a part of a request, other than its path, that holds the key.
type keySource interface {
	// keys returns each value that a service could take for the key.
	keys(req *http.Request) ([]string, error)
	fmt.Stringer
}

var (
	queryName   = regexp.MustCompile(`^[\w.~-]+$`)
	hostPattern = regexp.MustCompile(`^\{key\}(\.[\w-]+)*$`)
)

// parseQuerySource parses "NAME={key}".
func parseQuerySource(text string) (keySource, error) {
	name, ok := strings.CutSuffix(text, "={key}")
	if !ok || !queryName.MatchString(name) {
		return nil, errors.New(routeForms)
	}
	return querySource(name), nil
}

// parseHeaderSource parses "HEADER:{key}", "Cookie:NAME={key}" and "Host:{key}.DOMAIN".
func parseHeaderSource(text string) (keySource, error) {
	header, value := cutHeader(text)
	cookie, named := strings.CutSuffix(value, "={key}")
	switch {
	case header == "Host" && hostPattern.MatchString(value):
		return hostSource(strings.ToLower(strings.TrimPrefix(value, "{key}"))), nil
	case header == "Cookie" && named && httpguts.ValidHeaderFieldName(cookie):
		return cookieSource(cookie), nil
	case value != "{key}" || !httpguts.ValidHeaderFieldName(header):
		return nil, errors.New(routeForms)
	case strings.HasPrefix(header, "Berth-"):
		return nil, fmt.Errorf("the header %s cannot hold the key", header)
	}
	return headerSource(header), nil
}

// cutHeader splits "name: value", and returns the name in canonical form.
func cutHeader(text string) (name, value string) {
	name, value, _ = strings.Cut(strings.TrimSpace(text), ":")
	return http.CanonicalHeaderKey(name), strings.TrimSpace(value)
}

// querySource is the name of a query parameter.
type querySource string

func (s querySource) String() string { return string(s) }

// keys judges only the parameters that a service could read as the key. Some split at semicolons too.
func (s querySource) keys(req *http.Request) (keys []string, _ error) {
	isKey := func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		name, _ = url.QueryUnescape(name)
		return strings.TrimSpace(name) == string(s)
	}
	for parameter := range strings.SplitSeq(req.URL.RawQuery, "&") {
		if !slices.ContainsFunc(strings.Split(parameter, ";"), isKey) {
			continue
		}
		query, err := url.ParseQuery(parameter)
		if err != nil {
			return nil, fmt.Errorf("invalid query: %w", err)
		}
		keys = append(keys, query[string(s)]...)
	}
	return keys, nil
}

// headerSource is the name of a header.
type headerSource string

func (s headerSource) String() string { return string(s) }

func (s headerSource) keys(req *http.Request) (keys []string, _ error) {
	for name, values := range req.Header {
		if SameHeader(name, string(s)) {
			keys = append(keys, values...)
		}
	}
	return keys, nil
}

// SameHeader reports whether a service may read two header names as one. CGI and WSGI do not tell
// an underscore from a dash.
func SameHeader(a, b string) bool {
	return len(a) == len(b) && strings.EqualFold(strings.ReplaceAll(a, "_", "-"), strings.ReplaceAll(b, "_", "-"))
}

// cookieSource is the name of a cookie.
type cookieSource string

func (s cookieSource) String() string { return "the cookie " + string(s) }

// keys returns the first value, which is the one with the longest path. It removes different values
// from req, so that the service cannot read another key. It does not use [http.Request.Cookies], which
// skips values that other servers accept.
func (s cookieSource) keys(req *http.Request) (keys []string, _ error) {
	for i, line := range req.Header["Cookie"] {
		pairs := slices.DeleteFunc(strings.Split(line, ";"), func(pair string) bool {
			key := cookieKey(pair, string(s))
			if key != "" && keys == nil {
				keys = []string{key}
			}
			return key != "" && key != keys[0]
		})
		req.Header["Cookie"][i] = strings.Join(pairs, ";")
	}
	return keys, nil
}

// cookieKey returns the decoded value of "name=value", or "" if the pair has another name.
func cookieKey(pair, name string) string {
	before, value, _ := strings.Cut(pair, "=")
	if strings.TrimSpace(before) != name {
		return ""
	}
	value = strings.Trim(value, " \t\"")
	decoded, _ := url.PathUnescape(value)
	return cmp.Or(decoded, value)
}

// hostSource is what follows the key in the host name, such as ".example.com". It may be empty.
type hostSource string

func (s hostSource) String() string { return "the host name" }

func (s hostSource) keys(req *http.Request) ([]string, error) {
	host, _, err := net.SplitHostPort(req.Host)
	if err != nil {
		host = strings.Trim(req.Host, "[]")
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	key, ok := strings.CutSuffix(host, string(s))
	if !ok {
		return nil, nil
	}
	if s != "" && strings.Contains(key, ".") { // services disagree about which label is the key
		return nil, fmt.Errorf("the host name must have one label before %s", string(s))
	}
	return []string{key}, nil
}
