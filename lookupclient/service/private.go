package service

import (
	"context"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/servicenet"
)

// privateService is what package servicetest and the integration tests need of a [Service], beyond its exported
// methods. They get it from [private.Of]. Those tests import the server, so they cannot be in this package.
type privateService struct{ s *Service }

type serviceView = private.View[privateService]

// For returns the view of s.
func (privateService) For(s *Service) privateService { return privateService{s} }

// Validate returns the reason why [Service.Run] would reject the settings, or nil.
func (p privateService) Validate() error { return p.s.validate() }

// IgnoreEnvironment keeps [Service.Run] from taking addresses and the run directory from variables.
func (p privateService) IgnoreEnvironment() { p.s.ignoresEnvironment = true }

// RunOn is like [Service.Run], but uses the given network and handles no signals, so that it works in virtual
// time. It does not validate the settings.
func (p privateService) RunOn(running context.Context, stopRunning context.CancelFunc, network servicenet.Network) error {
	p.s.network = network
	return p.s.runUntil(running, stopRunning)
}

// SaveServer must precede the first call of RunOn. The result prepares each further call: an [http.Server] can serve
// only once, so it replaces [Service.Server] by a new one with the original settings.
func (p privateService) SaveServer() (renew func()) {
	if p.s.Server == nil {
		return func() {}
	}
	original := copySettings(p.s.Server)
	return func() { p.s.Server = copySettings(original) }
}

// ProbePeer asks a peer whether it is healthy, as the health check of a running service does.
func (p privateService) ProbePeer(ctx context.Context, peer healthcheck.Peer) (isHealthy bool, _ error) {
	return p.s.probePeer(ctx, peer)
}
