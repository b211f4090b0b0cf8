package agent

import (
	"context"
	"fmt"
	"net"
)

// host is the machine on which an agent runs. Tests replace it, to run agents in virtual time.
type host interface {
	// listen opens one of the agent's ports.
	listen(address string) (net.Listener, error)
	// startService starts the service's command. It calls onExit if the command exits by itself.
	startService(ctx context.Context, onExit func(status int)) (process, error)
	// dialService connects to the service. It ignores the network and the address.
	dialService(ctx context.Context, network, address string) (net.Conn, error)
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
}

func (osHost) listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (h osHost) startService(ctx context.Context, onExit func(int)) (process, error) {
	if err := h.upstream.claim(ctx); err != nil {
		return nil, err
	}
	p, err := startProcess(h.config.Command, h.config.StopTimeout/2, onExit)
	if err != nil {
		return nil, fmt.Errorf("cannot start the service: %w", err)
	}
	return p, nil
}

func (h osHost) dialService(ctx context.Context, network, address string) (net.Conn, error) {
	return h.upstream.dial(ctx, network, address)
}
