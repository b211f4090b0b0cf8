package servecmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/raftnode"
)

const (
	// resolveTimeout is how long a server waits for the host of a listen address to resolve. The
	// record of a new machine or pod appears late, and resolvers cache its absence. A longer wait
	// would hide a typo.
	resolveTimeout  = 2 * time.Minute
	resolveInterval = time.Second
	// resolveLogInterval is the time between warnings during that wait.
	resolveLogInterval = 10 * time.Second
)

// openNode opens a server, and retries while one of its listen addresses does not resolve. If ctx
// is canceled first, it returns ctx's error.
func openNode(ctx context.Context, c raftnode.Config) (*raftnode.Node, error) {
	var logged time.Time
	for start := time.Now(); ; {
		node, err := raftnode.Open(c)
		if _, unresolved := errors.AsType[*net.DNSError](err); !unresolved {
			return node, err
		}
		if time.Since(start) >= resolveTimeout {
			return nil, fmt.Errorf("%w; the host did not resolve within %v: "+
				"correct it, or listen on :PORT and pass the host in --advertise", err, resolveTimeout)
		}
		if time.Since(logged) >= resolveLogInterval {
			c.Logger.Warn("a listen address does not resolve yet; retrying", "error", err)
			logged = time.Now()
		}
		if !ctxtime.Wait(ctx, resolveInterval) {
			return nil, ctx.Err()
		}
	}
}
