package service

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

// Host is the machine on which an agent runs. Tests replace it, to run agents in virtual time.
type Host interface {
	// Listen opens one of the agent's ports.
	Listen(address string) (net.Listener, error)
	// StartService starts the service's command, with env added to its environment. It calls onExit
	// if the command exits by itself.
	StartService(ctx context.Context, env []string, onExit func(status int)) (Process, error)
	// DialService connects to the service. It ignores the network and the address.
	DialService(ctx context.Context, network, address string) (net.Conn, error)
	// UnreadBytes measures what the service has yet to read from such a connection.
	UnreadBytes(net.Conn) int
	// Workers returns the pids of the processes that serve the service's address.
	Workers(ctx context.Context) []int
}

// Process is the service's command and all its descendants. Only Wait blocks.
type Process interface {
	// Terminate sends SIGTERM.
	Terminate()
	// Kill sends SIGKILL.
	Kill()
	// Wait returns when the processes have exited. It returns an error if they cannot be killed.
	Wait() error
}

type osHost struct {
	command     []string
	signalDelay time.Duration
	upstream    Address
	dialer      *connpool.Dialer
}

// NewHost returns the real machine. A parent process has signalDelay to pass SIGTERM on.
func NewHost(command []string, upstream Address, signalDelay time.Duration) Host {
	return osHost{command, signalDelay, upstream, connpool.NewDialer(upstream.Network, upstream.Address)}
}

func (osHost) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (h osHost) StartService(ctx context.Context, env []string, onExit func(int)) (Process, error) {
	if err := h.upstream.claim(ctx); err != nil {
		if pids := h.Workers(ctx); len(pids) > 0 {
			err = fmt.Errorf("%w (pids %v, perhaps left by an agent that was killed)", err, pids)
		}
		return nil, err
	}
	p, err := startProcess(h.command, env, h.signalDelay, onExit)
	if err != nil {
		return nil, fmt.Errorf("cannot start the service: %w", err)
	}
	return p, nil
}

func (osHost) UnreadBytes(conn net.Conn) int { return connpool.Unread(conn) }

func (h osHost) DialService(ctx context.Context, _, _ string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return h.dialer.Dial(ctx)
}

// Workers opens some connections first, because the workers of Node.js hold no socket until their
// parent passes them one. It holds them only briefly, because they block a service with one thread.
func (h osHost) Workers(ctx context.Context) []int {
	const connections, connectTime, acceptTime = 4, 50 * time.Millisecond, 20 * time.Millisecond
	first, err := h.DialService(ctx, "", "")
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
