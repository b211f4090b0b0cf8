// Package freeport reserves free local ports for the servers that tests, fault runs and demos
// start. Listening on port 0 and closing the listener is not enough: the kernel may assign that
// port to an outgoing connection before the server listens on it.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
)

const (
	loopback = "127.0.0.1"
	// claimHost is a second loopback address. The holder of a reservation listens on the port
	// there, because the port on 127.0.0.1 is unbound until the server starts, and during each
	// restart.
	claimHost = "127.66.82.84"

	// The range is below the ephemeral ports, so a restarted server finds its port free.
	portsLow  = 10_000
	portsHigh = 30_000
	portTries = 50
)

// Ports is a reserved range of consecutive ports.
type Ports struct {
	First, Count int

	claims []*os.File // listening sockets
	once   sync.Once
}

// Take reserves count consecutive unused ports on 127.0.0.1. Until Close is called or the process
// exits, Take does not return them again, in this or any other process. On a system with only one
// loopback address it cannot reserve ports, and only checks that they are unused. If it finds no
// range, the error names the last port that was in use.
func Take(count int) (*Ports, error) {
	var err error
	for range portTries {
		var p *Ports
		if p, err = Reserve(portsLow+rand.IntN(portsHigh-portsLow-count), count); err == nil {
			return p, nil
		}
	}
	return nil, fmt.Errorf("no %d consecutive free ports between %d and %d: %w", count, portsLow, portsHigh, err)
}

// Reserve reserves the count ports from first, like [Take]. It fails if one of them is in use or
// reserved.
func Reserve(first, count int) (*Ports, error) {
	p := &Ports{First: first, Count: count}
	if err := p.claim(); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Address returns an unused loopback host:port that is reserved until the test ends. It fails the
// test if there is none.
func Address(t interface {
	Helper()
	Fatal(...any)
	Cleanup(func())
}) string {
	t.Helper()
	p, err := Take(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return net.JoinHostPort(loopback, strconv.Itoa(p.First))
}

// Files returns the files that hold the reservation. If child processes inherit them, the ports
// stay reserved until the last of those has exited.
func (p *Ports) Files() []*os.File { return p.claims }

// Close releases this process's reservation.
func (p *Ports) Close() {
	p.once.Do(func() {
		for _, f := range p.claims {
			_ = f.Close() // it never accepted a connection
		}
	})
}

// claim reserves the ports. After an error, some of them may be reserved.
func (p *Ports) claim() error {
	for port := p.First; port < p.First+p.Count; port++ {
		l, err := listen(claimHost, port)
		if err != nil {
			return err
		}
		if l != nil {
			f, err := l.(*net.TCPListener).File()
			_ = l.Close() // f is a duplicate
			if err != nil {
				return err
			}
			p.claims = append(p.claims, f)
		}
		if l, err = listen(loopback, port); err != nil {
			return err
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// listen returns nil, nil if host is claimHost and this machine does not have that address.
func listen(host string, port int) (net.Listener, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	switch {
	case err == nil:
		return l, nil
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("port %d is taken", port)
	case errors.Is(err, syscall.EADDRNOTAVAIL) && host == claimHost:
		return nil, nil
	}
	return nil, err
}
