package service

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/peertls"
)

// newMonitor returns the monitor for HealthCheck and the member's address, or for the default check, or nil.
// Call it before the servers start, because they change their TLS settings.
func (s *Service) newMonitor(member *lookupclient.Member, trust *peertls.Trust) *healthcheck.Monitor {
	if s.HealthCheck == nil {
		return s.newDefaultMonitor(member)
	}
	dial := s.peerDialer(trust)
	check := func(ctx context.Context) error {
		conn, err := dial(ctx, member.Address())
		if err != nil {
			return fmt.Errorf("the process cannot reach its own address %s: %w", member.Address(), err)
		}
		_ = conn.Close()
		return s.HealthCheck(ctx)
	}
	return healthcheck.NewMonitor(private.Of(member).Health(), check, s.probePeer)
}

// newDefaultMonitor returns the monitor for the member's stores, or nil. It does not dial the member's address,
// which a healthy process may be unable to reach, as behind a port mapping.
func (s *Service) newDefaultMonitor(member *lookupclient.Member) *healthcheck.Monitor {
	check := private.Of(member).StoreCheck()
	if check == nil {
		return nil
	}
	return healthcheck.NewMonitor(private.Of(member).Health(), check, s.probePeer)
}

var plainTransport http.RoundTripper = httproute.NewTransport(nil)

// probePeer is a [healthcheck.Probe].
func (s *Service) probePeer(ctx context.Context, p healthcheck.Peer) (isHealthy bool, _ error) {
	router := s.Router()
	answer, err := healthcheck.Ask(ctx, cmp.Or(router.Transport, plainTransport), router.Scheme, p)
	return err == nil && answer != healthcheck.Failing, err
}

// peerDialer returns a function that connects as the other processes do. It completes the TLS
// handshake, because the server would otherwise log an error for each check.
func (s *Service) peerDialer(trust *peertls.Trust) func(ctx context.Context, address string) (net.Conn, error) {
	if trust != nil {
		return trust.Dial
	}
	if s.network.Dial != nil {
		return s.network.Dial
	}
	dial := new(net.Dialer).DialContext
	if s.servesHTTPS() {
		config := s.Server.TLSConfig.Clone()
		config.NextProtos = nil // an HTTP/2 server would wait for the preface
		dial = (&tls.Dialer{Config: config}).DialContext
	}
	return func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) }
}
