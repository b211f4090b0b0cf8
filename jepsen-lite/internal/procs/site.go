package procs

import (
	"context"
	"net"
)

// Site is a host on which processes run and from which clients dial.
type Site interface {
	// Address returns the IP address on which the site's processes listen.
	Address() string
	// Do runs f on the site's thread. Processes that f starts are children of that thread.
	Do(f func() error) error
	// Dial connects from the site.
	Dial(ctx context.Context, network, address string) (net.Conn, error)
}

// Machine is the [Site] for the local machine's loopback interface.
type Machine struct {
	calls chan func()
	quit  context.CancelFunc
	done  chan struct{}
	dial  net.Dialer
}

// OpenMachine returns a new Machine. The caller must close it.
func OpenMachine() *Machine {
	ctx, quit := context.WithCancel(context.Background())
	m := &Machine{calls: make(chan func()), quit: quit, done: make(chan struct{})}
	// The kernel sends the parent-death signal when the thread that started a process exits, so
	// keep one thread alive until Close.
	OnThread(func() {
		defer close(m.done)
		for {
			select {
			case call := <-m.calls:
				call()
			case <-ctx.Done():
				return
			}
		}
	})
	return m
}

// Address returns the loopback address.
func (m *Machine) Address() string { return "127.0.0.1" }

// Do runs f on the Machine's thread. f must not block. After Close, Do returns [net.ErrClosed].
func (m *Machine) Do(f func() error) error {
	result := make(chan error, 1)
	select {
	case m.calls <- func() { result <- f() }:
		return <-result
	case <-m.done:
		return net.ErrClosed
	}
}

// Dial connects to address.
func (m *Machine) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return m.dial.DialContext(ctx, network, address)
}

// Close kills the processes that are still running on the Machine.
func (m *Machine) Close() {
	m.quit()
	<-m.done
}
