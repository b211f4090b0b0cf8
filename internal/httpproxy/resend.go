package httpproxy

import (
	"net/http"
	"slices"
	"strings"
)

// idempotencyKeys are the headers that make net/http resend a write if a reused connection breaks.
var idempotencyKeys = []string{"Idempotency-Key", "X-Idempotency-Key"}

// IsRead reports whether req has a method that HTTP defines as safe.
func IsRead(req *http.Request) bool {
	switch req.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// IsKeyedWrite reports whether req is a write that net/http resends because of its idempotency key.
func IsKeyedWrite(req *http.Request) bool {
	hasHeader := func(name string) bool { _, ok := req.Header[name]; return ok }
	return !IsRead(req) && slices.ContainsFunc(idempotencyKeys, hasHeader)
}

// WithoutResends returns a copy of a keyed write that net/http does not resend, and any other request
// unchanged. Many clients add a key to each write, although the handler knows nothing of it.
func WithoutResends(req *http.Request) *http.Request {
	if !IsKeyedWrite(req) {
		return req
	}
	out := *req
	out.Header = req.Header.Clone()
	for _, name := range idempotencyKeys {
		if values, ok := out.Header[name]; ok {
			// net/http looks only for the canonical name, and the receiver ignores the case.
			delete(out.Header, name)
			out.Header[strings.ToLower(name)] = values
		}
	}
	return &out
}
