package raftnode

import (
	"net"

	"github.com/berth/berth/raftnode/internal/httpapi"
)

// httpHosts returns the hosts that the HTTP port serves, or nil for all. With TLS, a browser
// rejects a rebound name itself. A non-loopback port has names that the server cannot know.
func (n *Node) httpHosts() []string {
	c := &n.config
	host, _, _ := net.SplitHostPort(c.HTTPAddress)
	if len(c.AllowedHosts) == 0 && (n.keys != nil || !isLoopback(host)) {
		return nil
	}
	return append([]string{n.httpAddress}, c.AllowedHosts...)
}

// allowedHostErrors returns a [FieldError] for each invalid entry of AllowedHosts.
func (c *Config) allowedHostErrors() (errs []error) {
	for _, host := range c.AllowedHosts {
		if err := httpapi.ValidateHost(host); err != nil {
			errs = append(errs, &FieldError{Field: "AllowedHosts", Value: host, Rule: err.Error()})
		}
	}
	return errs
}
