package lookupclient

import (
	"context"

	"github.com/berth/berth/internal/advertise"
)

// Address returns the address that lookups return for the member. It differs from
// [MemberConfig.Address] only if that was a wildcard.
func (m *Member) Address() string { return m.config.Address }

// replaceWildcard replaces a wildcard in config.Address, which would send each caller to its own
// machine.
func (c *Client) replaceWildcard(ctx context.Context, config *MemberConfig) {
	servers := c.conn.config.Servers
	if c.conn.config.Dial != nil {
		servers = nil // the machine's DNS and routes say nothing about them
	}
	if address := advertise.ReplaceWildcard(ctx, config.Address, servers); address != config.Address {
		c.conn.config.Logger.Warn("callers cannot dial the member's wildcard address, so it was replaced; set the address if the replacement is wrong",
			"member", config.Name, "address", config.Address, "replacement", address)
		config.Address = address
	}
}
