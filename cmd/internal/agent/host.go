package agent

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/berth/berth/cmd/internal/connpool"
	"github.com/berth/berth/cmd/internal/proctree"
	"github.com/berth/berth/internal/ctxtime"
)

const dialTimeout = 2 * time.Second

// host is the machine on which an agent runs. Tests replace it, to run agents in virtual time.
type host interface {
	// listen opens one of the agent's ports.
	listen(address string) (net.Listener, error)
	// startService starts the service's command, with env added to its environment. It calls onExit
	// if the command exits by itself.
	startService(ctx context.Context, env []string, onExit func(status int)) (process, error)
	// dialService connects to the service. It ignores the network and the address.
	dialService(ctx context.Context, network, address string) (net.Conn, error)
	// unreadBytes measures what the service has yet to read from such a connection.
	unreadBytes(net.Conn) int
	// workers returns the pids of the processes that serve the service's address.
	workers(ctx context.Context) []int
}

// process is the service's command and all its descendants. Only wait blocks.
type process interface {
	// terminate sends SIGTERM.
	terminate()
	// kill sends SIGKILL.
	kill()
	// wait returns when the processes have exited. It returns an error if they cannot be killed.
	wait() error
}

// osHost is the real machine.
type osHost struct {
	config   *Config
	upstream upstreamAddress
	dialer   *connpool.Dialer
}

func newOSHost(config *Config, upstream upstreamAddress) osHost {
	return osHost{config, upstream, connpool.NewDialer(upstream.network, upstream.address)}
}

func (osHost) listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (h osHost) startService(ctx context.Context, env []string, onExit func(int)) (process, error) {
	if err := h.upstream.claim(ctx); err != nil {
		if pids := h.workers(ctx); len(pids) > 0 {
			err = fmt.Errorf("%w (pids %v, perhaps left by an agent that was killed)", err, pids)
		}
		return nil, err
	}
	p, err := startProcess(h.config.Command, env, h.config.StopTimeout/2, onExit)
	if err != nil {
		return nil, fmt.Errorf("cannot start the service: %w", err)
	}
	return p, nil
}

func (osHost) unreadBytes(conn net.Conn) int { return connpool.Unread(conn) }

func (h osHost) dialService(ctx context.Context, _, _ string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return h.dialer.Dial(ctx)
}

// workers opens some connections first, because the workers of Node.js hold no socket until their
// parent passes them one. It holds them only briefly, because they block a service with one thread.
func (h osHost) workers(ctx context.Context) []int {
	const connections, connectTime, acceptTime = 4, 50 * time.Millisecond, 20 * time.Millisecond
	first, err := h.dialService(ctx, "", "")
	if err != nil {
		return nil
	}
	defer func() { _ = first.Close() }()
	connecting, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	for range connections - 1 {
		if conn, err := h.dialer.Dial(connecting); err == nil {
			defer func() { _ = conn.Close() }()
		}
	}
	ctxtime.Wait(ctx, acceptTime)
	return proctree.Servers(first.RemoteAddr())
}
