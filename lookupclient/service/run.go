package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/lookupclient/peertls"
)

const (
	joinTimeout = 30 * time.Second
	stopTimeout = 30 * time.Second
)

// Run listens, joins the cluster, and serves until ctx is done or the process gets SIGINT or SIGTERM.
// It then fails /readyz, releases the identities, keeps forwarding requests for ShutdownDelay, ends
// relayed streams, stops the server, and returns nil. A second signal ends the process.
//
// Joining may take 30s, and stopping 30s more than Member.Linger, Member.HandOver and ShutdownDelay. Run
// returns an error after those times, if the server fails, or if the member stops by itself. For invalid
// settings, the error is [lookupclient.ErrInvalid]. Like [http.ServeMux], Run panics if a pattern is malformed.
func (s *Service) Run(ctx context.Context) error {
	if s.started.Swap(true) {
		return fmt.Errorf("%w: a Service can run only once", lookupclient.ErrInvalid)
	}
	var env environment
	if !s.ignoresEnvironment {
		env.fillService(s)
	}
	if err := s.validate(); err != nil {
		return env.explain(fmt.Errorf("%w: %w", lookupclient.ErrInvalid, err))
	}
	running, stopRunning := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stopRunning()
	context.AfterFunc(running, stopRunning) // a second signal then has its default effect
	err := s.runUntil(running, stopRunning)
	opErr, isOpErr := errors.AsType[*net.OpError](err)
	if errors.Is(err, lookupclient.ErrInvalid) || (isOpErr && opErr.Op == "listen") {
		return env.explain(err)
	}
	return err
}

// runUntil is Run without signals, for valid settings.
func (s *Service) runUntil(running context.Context, stopRunning context.CancelFunc) error {
	metrics := s.metrics()
	client, config, err := s.openClient(metrics)
	if err != nil {
		return fmt.Errorf("%w: %w", lookupclient.ErrInvalid, err)
	}
	defer client.Close()
	trust, err := s.openTrust(config)
	if err != nil {
		return fmt.Errorf("%w: %w", lookupclient.ErrInvalid, err)
	}
	ports, err := s.listen(trust)
	if err != nil {
		return err
	}
	defer ports.close()
	address := cmp.Or(s.Member.Address, ports.peer.listener.Addr().String())
	if err := s.checkPeerTLS(config, trust, address); err != nil {
		return fmt.Errorf("%w: %w", lookupclient.ErrInvalid, err)
	}
	health := &health{running: running}
	if ports.admin != nil {
		ports.serve(ports.admin, adminHandler(health, metrics)) // a probe must not wait for the join
	}

	memberConfig := s.Member
	memberConfig.HandOver = s.handOver()
	memberConfig.Address = address
	memberConfig.Name = cmp.Or(memberConfig.Name, defaultName(address))
	s.post = s.newPost(client)
	private.Of(&memberConfig).SetPost(s.post)
	if err := s.join(running, s.newRouter(client, trust), memberConfig); err != nil {
		return err
	}
	router := s.Router()
	defer router.Member.Close()

	health.member.Store(router.Member) // the ports already queue connections
	monitor := s.newMonitor(router.Member, trust)
	s.serveRequests(running, ports, trust, monitor)
	var checking sync.WaitGroup
	if monitor != nil {
		health.monitor.Store(monitor)
		checking.Go(func() { monitor.Run(running) })
	}
	peerURL := router.Scheme + "://" + router.Member.Address()
	if s.PeerListen == "" {
		config.Logger.Info("serving", "member", string(memberConfig.Name), "url", peerURL)
	} else {
		config.Logger.Info("serving",
			"member", string(memberConfig.Name), "listen", ports.public.listener.Addr().String(), "peer_url", peerURL)
	}

	var delay shutdownDelay // after a failure, the process cannot be relied on to forward
	select {
	case <-running.Done():
		delay = s.shutdownDelay(ports.public.listener.Addr())
	case err = <-ports.failed:
	case <-router.Member.Done():
	}
	stopRunning()
	checking.Wait()
	return errors.Join(err, s.stop(context.WithoutCancel(running), ports, delay))
}

// newRouter returns a router without a member, whose transport suits the other processes' ports.
func (s *Service) newRouter(client *lookupclient.Client, trust *peertls.Trust) httproute.Router {
	router := httproute.Router{Client: client, Scheme: "https", OwnerHints: s.OwnerHints}
	switch {
	case trust != nil:
		router.Transport = trust.Transport()
	case s.servesHTTPS():
		router.Transport = httproute.NewTransport(s.Server.TLSConfig)
	default:
		router.Scheme = "http"
		router.Transport = s.network.Transport
	}
	return router
}

// join starts the member, and sets the router.
func (s *Service) join(ctx context.Context, router httproute.Router, config lookupclient.MemberConfig) (err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	// A canceled Join waits for the callbacks, so they then get a router without a member.
	s.router.Store(new(router))
	s.joining.Add(1)
	context.AfterFunc(ctx, s.joining.Done)
	router.Member, err = router.Client.Join(ctx, config)
	s.router.Store(&router)
	return err
}

// serveRequests starts the servers for clients and for the other processes. monitor may be nil.
func (s *Service) serveRequests(running context.Context, p *ports, trust *peertls.Trust, monitor *healthcheck.Monitor) {
	serve := func(at *port, handler http.Handler) {
		if s.Handler != nil || s.OnArrival != nil {
			handler = keepServerWriter(handler)
		}
		if at == p.peer {
			handler = s.serveDeliveries(trust, handler)
		} else {
			handler = refuseDeliveries(handler)
		}
		if at == p.peer && monitor != nil {
			handler = healthcheck.ServeProbes(at.server, func(context.Context) bool { return monitor.IsHealthy() }, handler)
		}
		if at == p.peer {
			httpproxy.CloseUnusedAtShutdown(at.server)
		}
		if s.shutdownDelay(p.public.listener.Addr()).afterLeave > 0 {
			handler = httpproxy.CloseAfter(running, at == p.peer, handler)
		}
		p.serve(at, handler)
	}
	routing.RememberConns(p.public.server)
	if s.PeerListen == "" {
		serve(p.public, s.limitInFlight(s.application(trust)))
		return
	}
	handlers := s.newSplitHandlers(trust)
	serve(p.public, s.limitInFlight(handlers.public(s.OnArrival)))
	serve(p.peer, http.HandlerFunc(handlers.servePeer))
}

// stop shuts the process down gracefully. It forwards requests until the last step.
func (s *Service) stop(ctx context.Context, p *ports, delay shutdownDelay) error {
	began := time.Now()
	// A kind's jobs, its handlers and its Deactivate may each take its StopTimeout.
	limit := max(stopTimeout, 3*private.Of(&s.Member).JobStopTimeout())
	ctx, cancel := context.WithTimeout(ctx, s.Member.Linger+s.handOver()+delay.afterLeave+limit)
	defer cancel()
	router := s.Router()
	leaveErr := leave(ctx, router.Member)
	// Load balancers must notice that /readyz fails, and other processes that the identities have
	// moved. Closing a port resets the requests that are arriving at it.
	ctxtime.Sleep(ctx, delay.rest(time.Since(began)))
	streamsErr := router.Shutdown(ctx)
	return errors.Join(leaveErr, streamsErr, p.shutdown(ctx))
}

// leave makes the member leave, or returns why it has stopped.
func leave(ctx context.Context, member *lookupclient.Member) error {
	select {
	case <-member.Done():
		return member.Err()
	default:
		return member.Leave(ctx)
	}
}
