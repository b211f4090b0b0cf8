package failover

import (
	"context"
	"sync"

	"github.com/berth/berth/internal/ctxtime"
)

// noTerm is the term of a request for an opinion that only keeps a connection open.
const noTerm = 0

// leaderRounds is how much more rarely the connections to and from the leader are used. Only a transfer
// needs them.
const leaderRounds = 4

// KeepConnected keeps open the connections that a failover needs, until ctx ends. Followers
// otherwise have none to each other. The poll, the vote and the first heartbeat would each wait for
// DNS and for up to four round trips of handshakes, which their timeouts do not cover.
func KeepConnected(ctx context.Context, c Config) {
	var reached sync.Map // the servers whose last call succeeded
	for round, wait := 0, c.Election; ctxtime.Wait(ctx, wait); round, wait = round+1, 4*c.Election {
		contact, _ := c.Transport.Contact()
		own, _ := c.Transport.LastCommit()
		var calls sync.WaitGroup
		for _, server := range without(c.Voters(), c.Server) {
			involvesLeader := own.Term != 0 || server == contact.Leader
			if _, ok := reached.Load(server); ok && involvesLeader && round%leaderRounds != 0 {
				continue
			}
			reached.Delete(server)
			calls.Go(func() {
				// A call must outlast an election timeout for a dead connection to be replaced.
				ctx, cancel := context.WithTimeout(ctx, 2*c.Election)
				defer cancel()
				if _, err := c.Peers.Opinion(ctx, server, noTerm); err == nil {
					c.Transport.Connect(server)
					reached.Store(server, nil)
				}
			})
		}
		calls.Wait()
	}
}
