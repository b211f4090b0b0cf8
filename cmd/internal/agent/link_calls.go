package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file connects the links of berth-state to the run's member.

const (
	// alarmTimeout also covers the wait for a thread, or for a turn of the alarm hooks. Each call has
	// its own, shorter timeout.
	alarmTimeout = time.Hour
	// These limit the delay of the call for a deadline that has already passed. The leader would take a
	// time that is not later than the alarm's for a failure, and back off.
	repeatDelayMin, repeatDelayMax = 50 * time.Millisecond, 10 * time.Second
	// crashTime is how long the agent may take to notice that the service has exited.
	crashTime = 2 * time.Second
)

var errDeadlineTimeout = errors.New("onDeadline has not finished in time, and was canceled: raise --hook-timeout, or use a job")

// startLinks lets the service's States call this run.
func (r *run) startLinks(links *link.Server) {
	r.links = links
	r.tables = &tableCheck{announced: map[string]string{}, joined: make(chan struct{})}
	r.jobs = newJobQueues(r)
	r.front.links.Store(links)
	links.Start(link.Config{
		Handle: r.handleLinkCall, CheckTable: r.checkTable, Warn: r.report.warn,
		Probe: r.service.Probe, FindWorker: r.service.FindWorker,
	})
}

// withLinks adds to a kind what its States need.
func (r *run) withLinks(name string, kind lookupclient.Kind) lookupclient.Kind {
	// The member declares its callbacks when it joins, and a State may open later.
	kind.Alarm, kind.AlarmTimeout = r.callAlarm, alarmTimeout

	// The member releases a key only after its last callback has returned.
	if deactivate := kind.Deactivate; deactivate != nil {
		kind.Deactivate = func(a *lookupclient.Activation, d lookupclient.Deactivation) {
			deactivate(a, d)
			r.links.End(a.Identity, a.Epoch)
		}
		return kind
	}
	runKey := kind.Run
	kind.Run = func(a *lookupclient.Activation) {
		runKey(a)
		r.links.End(a.Identity, a.Epoch)
	}

	// A service that is not told of a release would serve its old copy when the key returns. No key
	// returns to an agent that lingers.
	if r.config.IdleTimeoutIsDefault {
		kind.KeepsIdle = func() bool { return !r.links.Stores(name) && !r.isLingering() }
	}
	return kind
}

func (r *run) isLingering() bool {
	return r.shutdown.Err() != nil && r.linger.limit > 0 && r.linger.ctx.Err() == nil
}

// handleLinkCall implements [link.Handler].
func (r *run) handleLinkCall(ctx context.Context, from *link.Link, call link.Frame) (link.Frame, error) {
	id := placement.Identity{Kind: from.Kind, Key: call.Key}
	switch call.Op {
	case link.OpCheck:
		return link.Frame{HasEnded: r.keys.Find(id, call.Epoch) == nil}, nil
	case link.OpAlarm:
		return link.Frame{}, r.setAlarm(ctx, id, call.Epoch, alarmTimeOf(call))
	case link.OpStored:
		r.jobs.report(id, call.Epoch, call.Report)
		return link.Frame{}, nil
	case link.OpOutlast:
		return link.Frame{}, r.outlast(ctx, id, call.Epoch)
	case link.OpSweep:
		sweeper := from.Hello
		sweeper.TableID = call.TableID
		sweeper.Jobs = nil // a job waits for a release that has its name
		return r.front.sweep(ctx, sweeper, call.Keys), nil
	}
	return link.Frame{}, fmt.Errorf("the agent has no call %.40q: upgrade the agent before the library", call.Op)
}

// alarmTimeOf returns the time for the alarm that a frame asks for, or the zero time.
func alarmTimeOf(f link.Frame) (at time.Time) {
	if f.At != 0 {
		at = time.UnixMilli(f.At)
	}
	if f.JobsAt == 0 {
		return at
	}
	if forJobs := jobs.AlarmTime(f.JobsAt); at.IsZero() || forJobs.Before(at) {
		return forJobs
	}
	return at
}

// outlast waits until a key has begun to stop. A request that watches the key would hold up its move.
func (r *run) outlast(ctx context.Context, id placement.Identity, epoch placement.Epoch) error {
	a := r.keys.Find(id, epoch)
	if a == nil {
		return nil
	}
	select {
	case <-a.Stopping():
		return nil
	case <-ctx.Done():
		return link.ErrClosed
	}
}

func (r *run) setAlarm(ctx context.Context, id placement.Identity, epoch placement.Epoch, at time.Time) error {
	a := r.keys.Find(id, epoch)
	if a == nil {
		return fmt.Errorf("this service does not own %v under epoch %d", id, epoch)
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.HookTimeout)
	defer cancel()
	return a.WakeBy(ctx, at)
}

// callAlarm implements [lookupclient.Kind.Alarm].
func (r *run) callAlarm(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	r.keys.ObserveAlarm(a)
	if r.config.Alarms && !r.links.TakesAlarms(a.Identity.Kind) {
		return r.hooks.alarm(ctx, a)
	}
	next, err := r.callDeadline(ctx, a)
	if errors.Is(err, link.ErrNoState) {
		// A release that lacks the option must not end the alarms of one that has it.
		err = errors.New("the service has no State with a deadline or jobs for this kind: " +
			"open it when the service starts, or set --alarms for a hook")
	}
	if err != nil {
		r.hooks.reportFailure("alarm", a.Identity, err)
	}
	if errors.Is(err, link.ErrClosed) {
		// The callback may have crashed the service. The leader suspects the key only if the alarm is
		// still open when the member is closed.
		ctxtime.Wait(ctx, crashTime)
	}
	return next, err
}

// callDeadline has a State do what is due, and returns the time for the next call.
func (r *run) callDeadline(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	waiting, stopWaiting := untilStopping(ctx, a, 0)
	l, finish, err := r.links.Use(waiting, link.Wanted{Kind: a.Identity.Kind, TakesAlarms: true}, link.OpDeadline)
	stopWaiting()
	if err != nil {
		return time.Time{}, err
	}
	defer finish()

	ctx, cancel := context.WithTimeoutCause(ctx, r.config.deadlineTimeout(), errDeadlineTimeout)
	defer cancel()
	reply, err := l.Call(ctx, link.Frame{Op: link.OpDeadline, Key: a.Identity.Key, Identity: identityHeader(a), Epoch: a.Epoch})
	if err != nil {
		return time.Time{}, err
	}
	next := alarmTimeOf(reply)
	if next.IsZero() || next.After(time.Now()) {
		return next, nil
	}
	return time.Now().Add(repeatDelay(r.keys.ObservePastDeadline(a, next))), nil
}

// repeatDelay grows with the time for which a key has kept the same past deadline. Its callback may be
// handling several deadlines of one moment, or only counting its failures.
func repeatDelay(unchangedFor time.Duration) time.Duration {
	return min(max(unchangedFor/5, repeatDelayMin), repeatDelayMax)
}

// deadlineTimeout is how long onDeadline, or the alarm hook, may keep its key's turn.
func (c *Config) deadlineTimeout() time.Duration { return max(c.HookTimeout, time.Minute) }

var errKeyStops = errors.New("the key is stopping")

// untilStopping returns a context that ends once a key has begun to stop, but not within grace. A stop
// waits for the key's alarm, which the next owner can as well handle.
func untilStopping(ctx context.Context, a *lookupclient.Activation, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		ctxtime.Wait(ctx, grace)
		select {
		case <-a.Stopping():
			cancel(errKeyStops)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
