package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	// The delay before a restart doubles up to restartDelayMax. It starts over after a run of stableTime.
	restartDelayMin, restartDelayMax = 100 * time.Millisecond, 5 * time.Second
	stableTime                       = time.Minute
)

// supervisor runs the service, and gives each run its own member.
type supervisor struct {
	*Agent
	client   *lookupclient.Client
	keys     *keys.Table
	creator  *creator
	takeover *takeover
	address  string // at which other agents reach the frontend

	// incarnation belongs to the latest run that has joined.
	incarnation placement.Incarnation
	// wasReady indicates that a run has become ready.
	wasReady bool
}

// supervise restarts the service after each failure, until ctx is done. It returns an error if the
// first start fails, the service cannot be killed, or the cluster rejects the member for good.
func (s *supervisor) supervise(ctx context.Context) error {
	defer s.takeover.close()
	delays := &backoff.ExponentialBackOff{InitialInterval: restartDelayMin, MaxInterval: restartDelayMax, Multiplier: 2}
	for {
		begin := time.Now()
		err := s.runService(ctx)
		failure, restart := errors.AsType[service.Failure](err)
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

// runService starts the service, and returns the result of [run.execute].
func (s *supervisor) runService(ctx context.Context) error {
	c := &s.config
	var env []string
	if c.Alarms {
		alarms, err := openAlarmEndpoint(s.host, c, s.keys, s.report)
		if err != nil {
			return s.startFailure(err)
		}
		defer func() { _ = alarms.server.Close() }()
		env = append(env, alarmVariable+"="+alarms.url)
	}
	listener, err := s.host.Listen("127.0.0.1:0")
	if err != nil {
		return s.startFailure(fmt.Errorf("cannot listen for the links of berth-state: %w", err))
	}
	links := link.NewServer(listener)
	defer links.Close()
	env = append(env, link.Variable+"="+links.URL())
	pool := newPool(c.ResponseTimeout, s.report)
	if c.UpstreamClose {
		pool.DisableReuse()
	}
	svc, err := service.Start(ctx, service.Config{
		Upstream: s.upstream, Health: c.Health, Warn: s.report.warn,
		StartTimeout: c.StartTimeout, HealthInterval: c.HealthInterval, ResponseTimeout: c.ResponseTimeout,
	}, s.host, pool, env)
	if err != nil {
		return s.startFailure(err)
	}
	r := newRun(ctx, s, svc)
	r.startLinks(links)
	return r.execute()
}

// startFailure returns the result of a run whose service did not become ready. The first start shows
// whether the configuration is right. A later failure may pass, so it leads to another restart.
func (s *supervisor) startFailure(err error) error {
	if !s.wasReady {
		return err
	}
	return service.NewFailure(service.ReasonStart, err)
}
