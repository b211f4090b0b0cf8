package service

import (
	"context"
	"time"
)

// Probe makes a health check, and returns nil if the service passes it. Concurrent callers share one check.
func (s *Service) Probe(ctx context.Context) error {
	check := func() (any, error) { return nil, s.checkHealth(s.Context, s.config.ResponseTimeout) }
	select {
	case result := <-s.probes.DoChan("", check):
		return result.Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// FindWorker returns the result of [Host.FindWorker]. Concurrent callers share one search.
func (s *Service) FindWorker() int {
	pid, _, _ := s.probes.Do("worker", func() (any, error) { return s.host.FindWorker(s.Context), nil })
	return pid.(int)
}

// SlowChecks returns how many of the regular health checks have been slow, which indicates that the service
// had no free thread. A check counts as soon as it has taken a quarter of its timeout, even if it is still
// running.
func (s *Service) SlowChecks() int64 { return s.slowChecks.Load() }

// checkRegularly makes one of the regular health checks, and counts it if it is slow.
func (s *Service) checkRegularly(ctx context.Context) error {
	defer time.AfterFunc(s.config.HealthInterval/4, func() { s.slowChecks.Add(1) }).Stop()
	return s.checkHealth(ctx, s.config.HealthInterval)
}
