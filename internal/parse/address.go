package parse

import (
	"fmt"
	"strings"
)

// Address removes the surrounding spaces from an address, and an http:// or https:// prefix
// with its trailing slash. It does not validate the host or the port. If secure is true, the prefix
// was https://, and the caller must either use TLS or fail.
func Address(s string) (address string, secure bool, err error) {
	s = strings.TrimSpace(s)
	scheme, rest, ok := strings.Cut(s, "://")
	if !ok {
		return s, false, nil
	}
	secure = strings.EqualFold(scheme, "https")
	if !secure && !strings.EqualFold(scheme, "http") {
		return "", false, fmt.Errorf("invalid address %q: the only prefixes are http:// and https://", s)
	}
	address = strings.TrimSuffix(rest, "/")
	if address == "" || strings.ContainsAny(address, "/?#@") {
		return "", false, fmt.Errorf("invalid address %q: only a host and a port may follow %s://", s, scheme)
	}
	return address, secure, nil
}
