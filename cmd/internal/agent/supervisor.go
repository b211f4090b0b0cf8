package agent

import (
	"context"
	"errors"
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
)

// supervisor runs the service, and gives each run its own member.
type supervisor struct {
	config   *Config
	host     host
	client   *lookupclient.Client
	front    *frontend
	report   *reporter
	linger   *linger
	upstream upstreamAddress
	address  string // at which other agents reach the frontend

	// incarnation belongs to the latest run that has joined.
	incarnation placement.Incarnation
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

// runService starts the service, and returns the result of [run.execute].
func (s *supervisor) runService(ctx context.Context) error {
	svc, err := startService(ctx, s.config, s.host, s.upstream)
	if err != nil {
		return err
	}
	return newRun(ctx, s, svc).execute()
}
