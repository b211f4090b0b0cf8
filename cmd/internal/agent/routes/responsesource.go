package routes

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/berth/berth/internal/httpproxy"
)

// responseSource is the part of a response that holds a key which the service has generated.
type responseSource interface {
	// key returns "" if the response has no key. The body remains readable.
	key(resp *http.Response) (string, error)
}

func parseResponseSource(text string) (responseSource, error) {
	header, value := cutHeader(text)
	name, named := strings.CutSuffix(value, "={key}")
	switch header {
	case "Json":
		if fields := strings.Split(name, "."); named && !slices.Contains(fields, "") {
			return jsonField(fields), nil
		}
	case "Set-Cookie":
		if named && httpguts.ValidHeaderFieldName(name) {
			return setCookie(name), nil
		}
	case "Location":
		if r := (&route{keySegment: -1}); r.parsePath(value) == nil && r.keySegment >= 0 {
			return location{r}, nil
		}
	default:
		if value == "{key}" && httpguts.ValidHeaderFieldName(header) {
			return responseHeader(header), nil
		}
	}
	return nil, errors.New(createForms)
}

// responseHeader is the name of a header.
type responseHeader string

func (s responseHeader) key(resp *http.Response) (string, error) {
	if n := len(resp.Header[string(s)]); n > 1 {
		return "", fmt.Errorf("the response has the header %s %d times", s, n)
	}
	return resp.Header.Get(string(s)), nil
}

// location is a pattern for the path in the Location header.
type location struct{ pattern *route }

func (s location) key(resp *http.Response) (string, error) {
	u, err := resp.Location()
	if errors.Is(err, http.ErrNoLocation) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	segments := splitPath(u)
	if !hasPrefix(segments, s.pattern.segments, strings.EqualFold) {
		return "", nil // such as a redirect to a login page
	}
	return segments[s.pattern.keySegment], nil
}

// splitPath returns the decoded segments of an absolute path.
func splitPath(u *url.URL) []string {
	segments := strings.Split(strings.TrimPrefix(httpproxy.RawPath(u), "/"), "/")
	for i, s := range segments {
		segments[i], _ = url.PathUnescape(s) // RawPath returns a valid encoding
	}
	return segments
}

// setCookie is the name of a cookie.
type setCookie string

func (s setCookie) key(resp *http.Response) (key string, _ error) {
	for _, line := range resp.Header["Set-Cookie"] {
		pair, _, _ := strings.Cut(line, ";")
		if value := cookieKey(pair, string(s)); value != "" && !deletesCookie(line) {
			key = value
		}
	}
	return key, nil
}

func deletesCookie(line string) bool {
	c, err := http.ParseSetCookie(line)
	if err != nil {
		return false
	}
	if c.MaxAge != 0 {
		return c.MaxAge < 0
	}
	return !c.Expires.IsZero() && c.Expires.Before(time.Now())
}

// jsonBytesMax limits a response that the agent reads to find a key.
const jsonBytesMax = 1 << 20

// jsonField is the path to a string or a number in nested JSON objects.
type jsonField []string

func (s jsonField) key(resp *http.Response) (string, error) {
	if resp.StatusCode/100 != 2 {
		return "", nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, jsonBytesMax+1))
	if err != nil || len(body) == 0 {
		return "", err
	}
	if len(body) > jsonBytesMax {
		return "", fmt.Errorf("the response exceeds %d bytes", jsonBytesMax)
	}
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))

	decoder := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\uFEFF"))))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return "", fmt.Errorf("the response is not JSON: %w", err)
	}
	for _, name := range s {
		object, _ := value.(map[string]any)
		value = object[name]
	}
	switch value.(type) {
	case nil:
		return "", nil
	case string, json.Number:
		return fmt.Sprint(value), nil
	}
	return "", fmt.Errorf("the field %s is neither a string nor a number", strings.Join(s, "."))
}
