package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/berth/berth/lookupclient/apiv1"
)

// anyHost is the entry of a list of hosts that allows every host.
const anyHost = "*"

// hostNamePattern matches a canonical DNS name.
var hostNamePattern = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*$`)

// ValidateHost returns an error unless entry is valid in the list for [NewBrowserCheck].
func ValidateHost(entry string) error {
	if name := entryHost(entry); name == anyHost || isIP(name) || hostNamePattern.MatchString(name) {
		return nil
	}
	return errors.New("must be one ASCII host name without wildcards, such as berth.example.com, or * for any host")
}

// entryHost returns the host of a configured entry, which may have been copied from a URL.
func entryHost(entry string) string {
	entry = strings.TrimSpace(entry)
	if u, err := url.Parse(entry); err == nil && u.Host != "" {
		entry = u.Host
	}
	return canonicalHost(entry)
}

// canonicalHost returns a host in lower case, without port, brackets and final dot.
func canonicalHost(host string) string {
	if !isIP(host) {
		host = (&url.URL{Host: host}).Hostname()
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// BrowserCheck rejects the requests that a web page can make a browser send: writes from another
// origin, and requests for a name that the page's owner has pointed at this server (DNS rebinding).
type BrowserCheck struct {
	hosts   []string // nil allows every host
	origins *http.CrossOriginProtection
}

// NewBrowserCheck returns a check that allows the given hosts, localhost and IP addresses. If hosts
// is empty or contains "*", it allows every host.
func NewBrowserCheck(hosts []string) *BrowserCheck {
	b := &BrowserCheck{origins: http.NewCrossOriginProtection()}
	for _, entry := range hosts {
		b.hosts = append(b.hosts, entryHost(entry))
	}
	if slices.Contains(b.hosts, anyHost) {
		b.hosts = nil
	}
	return b
}

// check returns a PERMISSION_DENIED error if r must be rejected.
func (b *BrowserCheck) check(r *http.Request) error {
	var message string
	if !b.allowsHost(r.Host) {
		message = fmt.Sprintf("this server does not serve the host %.260q: "+
			"use its IP address, or add the name to the server's --allowed-hosts", r.Host)
	} else if err := b.origins.Check(r); err != nil {
		message = fmt.Sprintf("a web page of another origin may not change anything: %v", err)
	} else {
		return nil
	}
	return apiv1.Status(apiv1.ReasonPermissionDenied, message, nil, 0).Err()
}

func (b *BrowserCheck) allowsHost(header string) bool {
	if b.hosts == nil || header == "" { // HTTP/1.0 probes send no Host, but every browser does
		return true
	}
	host := canonicalHost(header)
	return host == "localhost" || slices.Contains(b.hosts, host) || isIP(host)
}
