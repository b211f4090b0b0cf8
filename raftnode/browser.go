package raftnode

import "github.com/berth/berth/raftnode/internal/httpapi"

// httpHosts returns the hosts that the HTTP port serves, or nil for all. With TLS, a browser
// rejects a rebound name itself.
func (n *Node) httpHosts() []string {
	c := &n.config
	if len(c.AllowedHosts) == 0 && n.keys != nil {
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
