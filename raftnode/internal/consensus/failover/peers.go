package failover

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// Peers calls the other servers.
type Peers interface {
	// Opinion calls a server's [Detector.Opinion].
	Opinion(ctx context.Context, server string, term uint64) (Opinion, error)
	// TestLeader calls a server's [StallMeter.Measure], on the path of a relayed keepalive.
	TestLeader(ctx context.Context, server string) (stalled time.Duration, err error)
	// Accepts reports whether a server accepts a new connection.
	Accepts(ctx context.Context, server string) bool
	// ProbeDisk makes a server call [ProbeDisk], and waits for it.
	ProbeDisk(ctx context.Context, server string) error
}

// Config configures the parts of this package. All fields are required.
type Config struct {
	// Server is this server's name.
	Server string
	// Election is Raft's election timeout, from which all other durations are derived.
	Election time.Duration
	// Voters returns the names of the voters in the latest configuration.
	Voters    func() []string
	Transport *rafttransport.Transport
	Peers     Peers
	Logger    hclog.Logger
}

// callTimeout limits a call that the other server serves from memory.
func (c *Config) callTimeout() time.Duration { return c.Election / 5 }

// opinions requests the opinions of servers concurrently, and returns those that arrive in time.
func (c *Config) opinions(ctx context.Context, servers []string, term uint64) []Opinion {
	ctx, cancel := context.WithTimeout(ctx, c.callTimeout())
	defer cancel()
	list := make([]Opinion, len(servers))
	var calls sync.WaitGroup
	for i, server := range servers {
		calls.Go(func() {
			if o, err := c.Peers.Opinion(ctx, server, term); err == nil {
				list[i] = o
			}
		})
	}
	calls.Wait()
	return slices.DeleteFunc(list, func(o Opinion) bool { return o.Server == "" })
}

// without returns a copy of servers that lacks the given ones.
func without(servers []string, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(servers), func(s string) bool { return slices.Contains(names, s) })
}
