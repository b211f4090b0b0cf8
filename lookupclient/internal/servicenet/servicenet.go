// Package servicenet describes the network on which a service.Service runs. Package servicetest passes an
// in-memory network, so that a service can run in virtual time. The type is in an internal package to keep it
// out of the public API of both.
package servicenet

import (
	"context"
	"net"
	"net/http"
)

// Network replaces TCP. The zero value uses TCP.
type Network struct {
	// Listen opens the service's ports.
	Listen func(address string) (net.Listener, error)
	// Dial connects to the service's own address during a health check.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Transport carries the requests to other processes.
	Transport http.RoundTripper
}

// NewListener listens at address.
func (n Network) NewListener(address string) (net.Listener, error) {
	if n.Listen != nil {
		return n.Listen(address)
	}
	return net.Listen("tcp", address)
}
