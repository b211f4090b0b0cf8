package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	// The delay before a restart doubles up to restartDelayMax. It starts over after a run of stableTime.
	restartDelayMin, restartDelayMax = 100 * time.Millisecond, 5 * time.Second
	stableTime                       = time.Minute
	// killMargin lets the agent kill the service before the member gives up on the deactivate hook.
	killMargin = 500 * time.Millisecond
)

// supervisor runs the service, and gives each run its own member.
type supervisor struct {
	config   *Config
	client   *lookupclient.Client
	front    *frontend
	report   *reporter
	linger   *linger
	upstream upstreamAddress
	address  string // at which other agents reach the frontend

	// previous is the incarnation of the last run that joined. That run's processes have exited.
	previous placement.Incarnation
}

// supervise restarts the service after each failure, until ctx is done. It returns an error if the
// service cannot be started or killed, or the cluster rejects the member for good.
func (s *supervisor) supervise(ctx context.Context) error {
	delays := &backoff.ExponentialBackOff{InitialInterval: restartDelayMin, MaxInterval: restartDelayMax, Multiplier: 2}
	for {
		begin := time.Now()
		err := s.runService(ctx)
		failure, restart := errors.AsType[serviceFailure](err)
		if !restart || ctx.Err() != nil {
			return err
		}
		if time.Since(begin) > stableTime {
			delays.Reset()
		}
		delay := delays.NextBackOff()
		s.report.restart(failure, delay)
		if !ctxtime.Wait(ctx, delay) {
			return nil
		}
	}
}

// runService starts the service, and returns why it has stopped. Its processes have then exited,
// unless the error says otherwise.
func (s *supervisor) runService(ctx context.Context) error {
	svc, err := startService(ctx, s.config, s.upstream)
	if err != nil {
		return err
	}
	if err = svc.awaitReady(ctx); err == nil {
		err = s.host(ctx, svc)
	} else if ctx.Err() != nil {
		err = nil
	}
	if err != nil {
		svc.kill(err)
	} else {
		svc.terminate()
	}
	if killErr := svc.wait(); killErr != nil {
		return killErr
	}
	return err
}

// host makes a ready service a member, until the service fails or ctx is done. It returns nil only
// if the member has no keys left, so that the service may take its time to exit.
func (s *supervisor) host(ctx context.Context, svc *service) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	hosting, cancel := context.WithCancel(svc.ctx)
	defer cancel()
	tasks.Go(func() { svc.watchHealth(hosting) })

	proxy := newServiceProxy(s.upstream, s.config.ResponseTimeout, s.report)
	defer proxy.transport.CloseIdleConnections()
	s.front.attach(proxy, nil)
	defer s.front.attach(nil, nil)
	member, err := s.join(ctx, svc)
	if member == nil {
		return err
	}
	defer member.Close() // waits for the requests and hooks, so none of them reaches the next run
	context.AfterFunc(svc.ctx, member.Close)
	s.front.attach(proxy, member)

	previous := s.previous
	s.previous = member.State().Incarnation
	s.report.log.Info("joined the cluster", "incarnation", s.previous, "address", member.Address())
	tasks.Go(func() {
		if err := member.DeclareStopped(hosting, previous); err != nil && hosting.Err() == nil && !errors.Is(err, lookupclient.ErrClosed) {
			s.report.log.Warn("the previous run's keys stay placed until its lease expires", "error", err)
		}
	})

	select {
	case <-ctx.Done():
		return s.leave(svc, member, proxy)
	case <-svc.ctx.Done():
	case <-member.Done():
		if err := member.Err(); errors.Is(err, lookupclient.ErrLeaseLost) {
			svc.fail(reasonLeaseLost, err)
		} else {
			svc.kill(err)
		}
	}
	return context.Cause(svc.ctx)
}

// join waits for the cluster for as long as the service lives. It returns neither a member nor an
// error if ctx is done first.
func (s *supervisor) join(ctx context.Context, svc *service) (*lookupclient.Member, error) {
	kind := lookupclient.Kind{IdleTimeout: s.config.IdleTimeout, StopTimeout: s.config.StopTimeout + killMargin}
	if s.config.Hooks != "" {
		h := hooks{svc, s.report}
		kind.Activate, kind.Run, kind.Deactivate = h.activate, h.run, h.deactivate
	}
	config := s.config.Member
	config.Address, config.NoRejoin, config.Kinds = s.address, true, map[string]lookupclient.Kind{}
	config.OnLeaseLost = func() { svc.fail(reasonLeaseLost, lookupclient.ErrLeaseLost) }
	for _, r := range s.front.table.routes {
		if r.kind != "" {
			config.Kinds[r.kind] = kind
		}
	}
	joining, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(svc.ctx, cancel)()
	member, err := s.client.Join(joining, config)
	switch {
	case err == nil || ctx.Err() != nil:
		return member, nil
	case svc.ctx.Err() != nil:
		return nil, context.Cause(svc.ctx)
	}
	return nil, err
}

// leave is the first step of a graceful shutdown: it deactivates and releases all keys, and lets the
// requests without a key finish. Meanwhile the listeners are open, the service is healthy, and a
// lost lease kills it as usual.
func (s *supervisor) leave(svc *service, member *lookupclient.Member, proxy *serviceProxy) error {
	finishing, cancel := s.linger.countdown(svc.ctx, s.config.StopTimeout)
	defer cancel()
	s.report.log.Info("leaving the cluster", "keys", member.State().Held, "linger", s.linger.limit)
	if err := s.linger.leave(member, s.config.LeaveTimeout); err != nil {
		svc.kill(err) // the remaining keys get new owners when the lease expires
	}
	if err := context.Cause(svc.ctx); err != nil {
		return fmt.Errorf("killed the service before it had released its keys: %v", err)
	}
	s.front.attach(proxy, nil)
	for proxy.keyless.Load() > 0 && finishing.Err() == nil {
		time.Sleep(connectionPollInterval)
	}
	return nil
}
