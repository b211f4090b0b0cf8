package agent

import (
	"log/slog"

	"github.com/berth/berth/lookupclient/peertls"
)

// OpenTrust loads the files that secure the connections between agents. It returns nil without TLS.
func (c *Config) OpenTrust(log *slog.Logger) (*peertls.Trust, error) {
	return peertls.Open(peertls.Config{TLS: c.TLS, CRLFile: c.CRLFile, Grants: c.Grants, RequireRoles: c.RequireRoles, Logger: log})
}
