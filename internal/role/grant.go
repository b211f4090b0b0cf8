package role

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Grant gives a role to the certificates that match a pattern.
type Grant struct {
	Role Role

	exact, folded *regexp.Regexp
	// names and uris select what the pattern applies to. A pattern for host names, such as *.berth,
	// must not match the end of a URI, which a workload can often choose.
	names, uris bool
}

// ParseGrant parses ROLE=PATTERN. In the pattern, * matches any text and all else is literal.
func ParseGrant(s string) (Grant, error) {
	name, pattern, _ := strings.Cut(s, "=")
	pattern = strings.TrimSpace(pattern)
	if pattern == "" {
		return Grant{}, errors.New("must be ROLE=PATTERN, such as client=spiffe://example.org/shop")
	}
	r, err := Parse(name)
	if err != nil {
		return Grant{}, err
	}
	g := Grant{Role: r, names: !strings.Contains(pattern, "://"), uris: strings.ContainsAny(pattern, ":/")}
	expression := `^` + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, `.*`) + `$`
	if g.exact, err = regexp.Compile(expression); err == nil {
		g.folded, err = regexp.Compile(`(?i)` + expression)
	}
	if err != nil {
		return Grant{}, fmt.Errorf("invalid pattern: %w", err)
	}
	return g, nil
}

// Matches reports whether the pattern matches the common name, a DNS name or a URI of c. Only DNS
// names match in any letter case.
func (g Grant) Matches(c *x509.Certificate) bool {
	if g.names && (g.exact.MatchString(c.Subject.CommonName) || slices.ContainsFunc(c.DNSNames, g.folded.MatchString)) {
		return true
	}
	return g.uris && slices.ContainsFunc(c.URIs, func(u *url.URL) bool { return g.exact.MatchString(u.String()) })
}

// SummarizeGrants returns the number of distinct grants and a hash of them, whatever their order.
func SummarizeGrants(grants []string) string {
	grants = slices.Compact(slices.Sorted(slices.Values(grants)))
	return fmt.Sprintf("%d granted, hash %.8x", len(grants), sha256.Sum256([]byte(strings.Join(grants, "\n"))))
}
