package agent

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
)

const (
	// healthFailuresMax is the number of consecutive failed checks at which the service is killed.
	healthFailuresMax = 3
	// readyInterval is the time between health checks while the service starts.
	readyInterval = 50 * time.Millisecond
)

// Why the agent kills the service. They are the values of a metric's label.
const (
	reasonExited    = "exited"
	reasonUnhealthy = "unhealthy"
	reasonLeaseLost = "lease_lost"
	reasonHook      = "hook_failed"
)

// serviceFailure is a failure after which the agent restarts the service.
type serviceFailure struct {
	reason string
	error
}

// service is one run of the service.
type service struct {
	config  *Config
	address upstreamAddress
	process process
	// control sends hooks and health checks. Each has a new connection, which cannot be one that the
	// service is closing, and which shows that the service still accepts connections.
	control *http.Transport

	// ctx is canceled by kill, with the reason. That kills all processes of the service.
	ctx  context.Context
	kill context.CancelCauseFunc
}

func startService(ctx context.Context, c *Config, h host, address upstreamAddress) (*service, error) {
	s := &service{config: c, address: address, control: &http.Transport{DialContext: h.dialService, DisableKeepAlives: true}}
	s.ctx, s.kill = context.WithCancelCause(context.Background())
	var err error
	s.process, err = h.startService(ctx, func(status int) {
		s.fail(reasonExited, fmt.Errorf("the service exited with status %d", status))
	})
	if err != nil {
		s.kill(err)
		return nil, err
	}
	context.AfterFunc(s.ctx, s.process.kill)
	return s, nil
}

// fail kills the service, without waiting for it to exit. Only the first reason is kept.
func (s *service) fail(reason string, err error) { s.kill(serviceFailure{reason, err}) }

// killForLostLease kills the service, because another member may soon own its keys.
func (s *service) killForLostLease() { s.fail(reasonLeaseLost, lookupclient.ErrLeaseLost) }

// terminate sends SIGTERM, and SIGKILL after the stop timeout. It waits for the processes.
func (s *service) terminate() error {
	s.process.terminate()
	timeout := time.AfterFunc(s.config.StopTimeout, s.process.kill)
	defer timeout.Stop()
	return s.process.wait()
}

// awaitReady waits for the first successful health check.
func (s *service) awaitReady(ctx context.Context) error {
	deadline := time.Now().Add(s.config.StartTimeout)
	for {
		err := s.checkHealth(ctx, min(s.config.HealthInterval, s.config.StartTimeout))
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.ctx.Done():
			return fmt.Errorf("%v before it was ready", context.Cause(s.ctx))
		case <-time.After(readyInterval):
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the service was not ready at --upstream %s within --start-timeout %v: %w", s.address.address, s.config.StartTimeout, err)
		}
	}
}

// watchHealth kills the service if it stops responding. It returns when ctx is done.
func (s *service) watchHealth(ctx context.Context) {
	ticker := time.NewTicker(s.config.HealthInterval)
	defer ticker.Stop()
	for failures := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		err := s.checkHealth(ctx, s.config.HealthInterval)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		failures++
		if failures == healthFailuresMax {
			s.fail(reasonUnhealthy, fmt.Errorf("the service failed %d health checks: %w", failures, err))
			return
		}
	}
}

// checkHealth makes one health check. Without --health, any response will do. A connection would
// not, because the kernel accepts those for a process that hangs.
func (s *service) checkHealth(ctx context.Context, timeout time.Duration) error {
	err := s.call(ctx, timeout, http.MethodGet, cmp.Or(s.config.Health, "/"), nil)
	if _, responded := errors.AsType[*statusError](err); responded && s.config.Health == "" {
		return nil
	}
	return err
}

// statusError is a response of the service whose status is not 2xx.
type statusError struct {
	status int
	body   string // its start
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d %q", e.status, e.body) }

// call sends one of the agent's own requests. It follows no redirect.
func (s *service) call(ctx context.Context, timeout time.Duration, method, path string, body []byte) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %v", timeout))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.address.host()+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "berth-agent")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := s.control.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode/100 != 2 {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 200)) // it only explains the status
		return fmt.Errorf("%s %s: %w", method, path, &statusError{resp.StatusCode, strings.TrimSpace(string(text))})
	}
	// A service may send its headers first, so it has finished only at the end of the body.
	if _, err := io.Copy(io.Discard, resp.Body); err != nil && body != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	return nil
}
