package failover

import (
	"context"
	"sync"

	"github.com/berth/berth/internal/ctxtime"
)

// noTerm is the term of a request for an opinion that only keeps a connection open.
const noTerm = 0

// KeepConnected keeps open the connections that a failover needs, until ctx ends. Followers
// otherwise have none to each other. The poll, the vote and the first heartbeat would each wait for
// DNS and for up to four round trips of handshakes, which their timeouts do not cover.
func KeepConnected(ctx context.Context, c Config) {
	for wait := c.Election; ctxtime.Wait(ctx, wait); wait = 4 * c.Election {
		var calls sync.WaitGroup
		for _, server := range without(c.Voters(), c.Server) {
			calls.Go(func() {
				// A call must outlast an election timeout for a dead connection to be replaced.
				ctx, cancel := context.WithTimeout(ctx, 2*c.Election)
				defer cancel()
				if _, err := c.Peers.Opinion(ctx, server, noTerm); err == nil {
					c.Transport.Connect(server)
				}
			})
		}
		calls.Wait()
	}
}
