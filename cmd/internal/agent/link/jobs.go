package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file passes the agent's calls for jobs and messages to the State that handles them.

// lastWriteTime is how long a recalled link stays open after its job was told to stop. The job may still
// have a write in flight, which should land before the next State loads the row. That State waits only for
// handOverTime, so this time must be well below it.
const lastWriteTime = time.Second

var errRecalled = errors.New("the job has run in a process that serves no requests, and was told to stop")

// HasJob reports whether the State that would run a kind's jobs knows a job with that name. If the service
// has no State with jobs yet, HasJob returns true, because its worker process may be about to start.
func (s *Server) HasJob(kind, name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.choose(Wanted{Kind: kind, HasJobs: true}, true)
	return l == nil || slices.Contains(l.Jobs, name)
}

// Policy is a [jobrow.Policy] as a [Hello] has it.
type Policy struct {
	TimeoutMs  int64 `json:"timeoutMs,omitempty"`
	MaxRunning int   `json:"maxRunning,omitempty"`
	// HasNoTimeout is a field of its own, because an agent of 0.15.0 ignores it, and would reject a negative TimeoutMs.
	HasNoTimeout bool `json:"hasNoTimeout,omitempty"`
}

// PolicyOf returns the policy of a kind's jobs with a name. If the service has no State with jobs yet, PolicyOf waits
// like [Server.Use], because the jobs would otherwise start without their limit.
func (s *Server) PolicyOf(ctx context.Context, kind, name string) (jobrow.Policy, error) {
	wanted := Wanted{Kind: kind, HasJobs: true}
	s.mu.Lock()
	l := s.choose(wanted, true)
	s.mu.Unlock()
	if l == nil {
		opened, finish, err := s.Use(ctx, wanted, "")
		if err != nil {
			return jobrow.Policy{}, err
		}
		finish()
		l = opened
	}
	sent := l.Policies[name]
	policy := jobrow.Policy{Timeout: time.Duration(sent.TimeoutMs) * time.Millisecond, MaxRunning: sent.MaxRunning}
	if sent.HasNoTimeout {
		policy.Timeout = jobrow.NoTimeout
	}
	return policy, policy.Validate()
}

// handlerErrorOf returns the error for a reply with IsHandlerError.
func handlerErrorOf(reply Frame) error {
	err := errors.New(reply.Error)
	if reply.RetryAfterMs != nil {
		err = &jobrow.RetryError{After: time.Duration(*reply.RetryAfterMs) * time.Millisecond, Err: err}
	}
	return &jobrow.HandlerError{Err: err}
}

// CallJobs sends OpRun, OpAmend or OpReceive to the State that handles a kind's jobs and messages.
func (s *Server) CallJobs(ctx context.Context, kind string, call Frame) (Frame, error) {
	// The call waits for its thread only after its key's share, so Use gets no op.
	l, finish, err := s.Use(ctx, Wanted{Kind: kind, HasJobs: true}, "")
	if err != nil {
		return Frame{}, err
	}
	defer finish()
	freeThread, err := l.awaitThreadForKey(ctx, call.Op, call.Key)
	if err != nil {
		return Frame{}, err
	}
	defer freeThread()
	if call.Op == OpRun {
		return s.runJob(ctx, l, call)
	}
	return l.Call(ctx, call)
}

// runJob sends OpRun, and waits for the reply. If the link is recalled meanwhile, runJob stops the job: a
// request in another process is then waiting for this link's work to end, and a job can take hours.
func (s *Server) runJob(ctx context.Context, l *Link, call Frame) (Frame, error) {
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.mu.Lock()
	isRecalled, untilRecall := l.right == rightRecalled, l.untilRecall
	s.mu.Unlock()
	if isRecalled {
		return Frame{}, errRecalled
	}
	defer context.AfterFunc(untilRecall, func() { stop(errRecalled) })()

	reply, err := l.Call(running, call)
	switch {
	case errors.Is(err, errRecalled):
		ctxtime.Wait(ctx, lastWriteTime)
	case errors.Is(err, ErrClosed):
		err = fmt.Errorf("%w: %w", jobrow.ErrCrashed, err)
	}
	return reply, err
}
