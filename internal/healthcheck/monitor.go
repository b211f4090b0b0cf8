// Package healthcheck moves the identities of a sick member to the other members. A member is sick
// if it keeps its lease, but fails the application's check.
//
//	event                                           effect
//	three checks fail in a row                      the member is sick, and probes its peers
//	a kind has no healthy peer                      the member keeps and admits its identities, as if it had no check
//	it has had one for six seconds                  its new activations fail, and one identity is released
//	another member starts it                        the rest are released, and the member is not ready
//	no kind has a healthy peer any longer           the evacuation starts over, and the member is ready
//	the others fail to start those                  the evacuation waits, and the member is ready
//	a check passes                                  the evacuation pauses until three more have failed in a row
//	a check passes, and no other member took over   the member is healthy
//	ten checks pass in a row                        the member is healthy
//
// The servers know nothing of the check. They see failed activations, for which they try the next
// candidate, and mark the member as unhealthy. A refusal would do less: it is no evidence against the
// member.
package healthcheck

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/throttle"
)

const (
	checkInterval = time.Second
	// sickAfter is how many checks must fail in a row.
	sickAfter = 3
	// stableAfter is how many checks must pass in a row if other members can do the work meanwhile.
	// A check that flaps would otherwise attract identities, only to release them again.
	stableAfter = 10
	// logInterval is the minimum time between two warnings about failed checks.
	logInterval = 10 * time.Second
)

// Monitor runs a member's check, and acts on the results.
type Monitor struct {
	member    Member
	checker   checker
	probe     Probe
	warnings  *throttle.Limiter[struct{}]
	isHealthy atomic.Bool
	failures  atomic.Int64             // in a row
	sickness  atomic.Pointer[sickness] // nil while the member is healthy

	// Owned by Run.
	passes       int // in a row
	failingSince time.Time
	stopSurvey   func() // of the sickness
}

// sickness is the state of a sick member.
type sickness struct {
	cause      error // of the last failed check
	survey     *survey
	evacuation *evacuation
}

// NewMonitor returns the monitor of a member. The member admits activations from the start.
func NewMonitor(member Member, check func(context.Context) error, probe Probe) *Monitor {
	m := &Monitor{member: member, checker: checker{check: check}, probe: probe, warnings: throttle.New[struct{}](logInterval)}
	member.SetAdmission(m.admit)
	return m
}

// IsHealthy reports whether a sick peer can rely on this member: its latest check has passed, and it
// admits all activations.
func (m *Monitor) IsHealthy() bool { return m.isHealthy.Load() }

// Ready returns an error if the member is sick, and other members are taking its identities.
func (m *Monitor) Ready() error {
	if s := m.sickness.Load(); s != nil && s.evacuation.replaced.Load() && s.survey.rejectsAnyKind() {
		return s.cause
	}
	return nil
}

func (m *Monitor) admit(p Placement) error {
	s := m.sickness.Load()
	// A healthy peer is not enough. At the start and the end of a shared fault, most members are sick, and
	// the leader could use up its attempts on those.
	if s == nil || !s.survey.latest.Load().rejects(p.Identity.Kind) {
		return nil
	}
	s.survey.hurry()
	s.evacuation.recordRejected(p)
	return s.cause
}

// Run repeats the check until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	for {
		began := time.Now()
		err := m.checker.run(ctx)
		if ctx.Err() != nil {
			break
		}
		m.member.CountCheck(err)
		if err != nil {
			m.onFailure(ctx, err)
		} else {
			m.onPass()
		}
		m.isHealthy.Store(err == nil && m.sickness.Load() == nil)
		if !ctxtime.Wait(ctx, checkInterval-time.Since(began)) {
			break
		}
	}
	m.isHealthy.Store(false)
	if s := m.sickness.Load(); s != nil {
		s.evacuation.pause()
		m.stopSurvey()
	}
}

func (m *Monitor) onFailure(ctx context.Context, err error) {
	m.passes = 0
	failures := m.failures.Add(1)
	if failures == 1 {
		m.failingSince = time.Now()
	}
	if m.warnings.Allow(struct{}{}) {
		m.member.Logger().Warn("health check failed", "member", m.member.Name(), "in_a_row", failures, "error", err)
	}
	if failures < sickAfter {
		return
	}
	next := &sickness{cause: fmt.Errorf("health check failed: %v", err)} // not %w: it must match no routing error
	if s := m.sickness.Load(); s != nil {
		next.survey, next.evacuation = s.survey, s.evacuation
	} else {
		next.survey = m.startSurvey(ctx)
		next.evacuation = newEvacuation(m.member, next.survey, m.awaitFailures)
		m.member.Logger().Error("the process is sick, and rejects new activations if a healthy one can take them",
			"member", m.member.Name(), "error", err)
	}
	m.sickness.Store(next)
	if failures == sickAfter {
		next.evacuation.resume(ctx)
	}
}

func (m *Monitor) startSurvey(ctx context.Context) *survey {
	s := newSurvey(m.member, m.probe, m.failingSince)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { s.run(ctx) })
	m.stopSurvey = func() {
		cancel()
		running.Wait()
	}
	return s
}

func (m *Monitor) onPass() {
	m.failures.Store(0)
	m.passes++
	s := m.sickness.Load()
	if s == nil {
		return
	}
	s.evacuation.pause()
	othersDoTheWork := s.evacuation.hasSuccessor() && s.survey.rejectsAnyKind()
	if othersDoTheWork && m.passes < stableAfter {
		return
	}
	m.sickness.Store(nil)
	m.stopSurvey()
	m.member.Logger().Info("the process is healthy again", "member", m.member.Name())
}

// awaitFailures waits until n checks that begin after the call have failed. It returns false if
// ctx is done first.
func (m *Monitor) awaitFailures(ctx context.Context, n int64) bool {
	target := m.failures.Load() + 1 + n // one check may be running already
	for m.failures.Load() < target {
		if !ctxtime.Wait(ctx, pollInterval) {
			return false
		}
	}
	return true
}
