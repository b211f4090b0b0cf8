// Package servicehook gives servicetest and the integration tests of package service the unexported methods
// that they need. Those tests import the server, so they cannot be in that package. Package service sets the
// variables when it is initialized. Each service parameter is a *service.Service, which this package
// cannot name without an import cycle.
package servicehook

import (
	"context"
	"net"
	"net/http"

	"github.com/berth/berth/internal/healthcheck"
)

// Network replaces TCP.
type Network struct {
	Listen    func(address string) (net.Listener, error)
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	Transport http.RoundTripper
}

// RunOn is Service.Run on another network and without signals, so that it works in virtual time. It
// does not validate the settings.
var RunOn func(running context.Context, stopRunning context.CancelFunc, service any, network Network) error

// Validate returns the error that Run would return for invalid settings.
var Validate func(service any) error

// ProbeOf returns the function with which a running service probes its peers.
var ProbeOf func(service any) healthcheck.Probe
