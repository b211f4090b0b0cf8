package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"github.com/berth/berth/cmd/internal/connpool"
	"github.com/berth/berth/lookupclient"
)

// Why the agent restarts the service. They are the values of a metric's label.
const (
	reasonExited    = "exited"
	reasonUnhealthy = "unhealthy"
	reasonLeaseLost = "lease_lost"
	reasonHook      = "hook_failed"
	reasonStart     = "start_failed"
)

// serviceFailure is a failure after which the agent restarts the service.
type serviceFailure struct {
	reason string
	error
}

// service is one run of the service.
type service struct {
	config   *Config
	address  upstreamAddress
	process  process
	report   *reporter
	activity *activity
	pool     *connpool.Pool
	alarms   *alarmEndpoint // nil without --alarms
	// Each hook and health check has a new connection, which cannot be one that the service is closing,
	// and which shows that the service still accepts connections.
	hookTransport, healthTransport *http.Transport
	leavesBodies                   atomic.Bool // known from the first health check

	// ctx is canceled by kill, with the reason. That kills all processes of the service.
	ctx  context.Context
	kill context.CancelCauseFunc
	// retired is canceled by retire, which requests a graceful restart, and also by kill. The agent
	// restarts the service only if the first cause is a serviceFailure.
	retired context.Context
	retire  context.CancelCauseFunc
}

func startService(ctx context.Context, c *Config, h host, address upstreamAddress, report *reporter) (*service, error) {
	s := &service{config: c, address: address, report: report}
	s.activity = &activity{host: h, backlogTimeout: c.ResponseTimeout, begin: time.Now()}
	s.pool = newPool(c.ResponseTimeout, report)
	s.pool.Dial, s.pool.Unread = s.activity.dial, h.unreadBytes
	if c.UpstreamClose {
		s.pool.DisableReuse()
	}
	s.hookTransport = &http.Transport{DialContext: s.activity.dial, DisableKeepAlives: true}
	s.healthTransport = &http.Transport{DialContext: h.dialService, DisableKeepAlives: true}
	s.ctx, s.kill = context.WithCancelCause(context.Background())
	s.retired, s.retire = context.WithCancelCause(s.ctx)
	var err error
	var env []string
	if c.Alarms {
		if s.alarms, err = openAlarmEndpoint(h, c, report); err != nil {
			s.kill(err)
			return nil, err
		}
		context.AfterFunc(s.ctx, s.alarms.close)
		env = append(env, alarmVariable+"="+s.alarms.url)
	}
	s.process, err = h.startService(ctx, env, func(status int) {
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

// terminate sends SIGTERM, and SIGKILL after limit. It waits for the processes.
func (s *service) terminate(limit time.Duration) (killed bool, _ error) {
	s.process.terminate()
	timeout := time.AfterFunc(limit, func() {
		s.report.log.Warn("killing the service, because it has not exited within --stop-timeout of SIGTERM, or within --leave-timeout", "waited", limit.Round(time.Millisecond))
		s.process.kill()
	})
	err := s.process.wait()
	return !timeout.Stop(), err
}

// statusError is a response of the service whose status is not 2xx.
type statusError struct {
	status int
	body   string // its start
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d %q", e.status, e.body) }

// statusOf returns the status of a [statusError], or zero for any other error.
func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	return 0
}

// call sends one of the agent's own requests, and returns the start of the response. It follows no
// redirect.
func (s *service) call(ctx context.Context, transport *http.Transport, method, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.address.host()+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "berth-agent")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	var grace time.Duration
	if transport == s.healthTransport { // no client waits for it
		grace = s.config.HealthInterval / 4
	}
	leave := s.pool.Track(nil, 0)
	trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		leave(false)
		leave = s.pool.Track(c.Conn, grace)
	}}
	resp, err := transport.RoundTrip(req.WithContext(httptrace.WithClientTrace(ctx, trace)))
	leave(err == nil)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if leavesBodies(resp) {
		s.leavesBodies.Store(true)
	}
	if resp.StatusCode/100 != 2 {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 200)) // it only explains the status
		return nil, fmt.Errorf("%s %s: %w", method, path, &statusError{resp.StatusCode, strings.TrimSpace(string(text))})
	}
	// A service may send its headers first, so it has finished only at the end of the body.
	start, err := io.ReadAll(io.LimitReader(resp.Body, alarmBytesMax))
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
	}
	if err != nil && body != nil {
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	}
	return start, nil
}
