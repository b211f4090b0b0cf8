package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file connects the links of berth-state to the run's member. It handles the calls that the States
// make, and passes the member's alarms and ended epochs to the States.

const (
	// alarmTimeout is the member's limit for one alarm. It is long because it includes the wait for a
	// thread of the State, or for a slot among the alarm hooks. The call itself has the shorter
	// deadlineTimeout.
	alarmTimeout = time.Hour
	// If a key's next deadline has already passed, the agent sets the alarm this far ahead instead. The
	// leader would take a time that is not later than the current alarm's for a failure, and back off.
	repeatDelayMin, repeatDelayMax = 50 * time.Millisecond, 10 * time.Second
	// crashTime is how long the agent may take to notice that the service has exited.
	crashTime = 2 * time.Second
)

var errDeadlineTimeout = errors.New("onDeadline has not finished in time, and was canceled: raise --hook-timeout, or use a job")

// startLinks begins to accept the links of the service's States, and connects them to this run.
func (r *run) startLinks(links *link.Server) {
	r.links = links
	r.jobs = &jobQueues{keys: r.keys, queues: map[*lookupclient.Activation]*keywork.Queue{}}
	r.front.links.Store(links)
	links.Start(link.Config{
		Handle: r.handleLinkCall, CheckTable: r.checkTable, Warn: r.report.warn,
		Probe: r.service.Probe, FindWorker: r.service.FindWorker,
	})
}

// withLinks returns kind with the callbacks that a State of berth-state needs, in case the service opens
// one.
func (r *run) withLinks(name string, kind lookupclient.Kind) lookupclient.Kind {
	// Every kind gets this callback, because the member must declare it when it joins, and the service may
	// open a State only later.
	kind.Alarm, kind.AlarmTimeout = r.callAlarm, alarmTimeout

	// The States must drop their copies of a key before the member releases it. The member does that after
	// the key's last callback has returned, which is Deactivate with hooks, and otherwise Run.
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

	// A service with neither hooks nor a State does not learn that a key was released, and needs a restart
	// if the key returns. So the default idle timeout does not apply to its keys, except while the agent
	// lingers: no key returns to an agent that is shutting down.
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
	case link.OpRelease:
		r.release(id, call.Epoch)
		return link.Frame{}, nil
	case link.OpSweep:
		sweeper := from.Hello
		sweeper.TableID = call.TableID
		sweeper.Jobs = nil // a job waits for a release that has its name
		return r.front.sweep(ctx, sweeper, call.Keys), nil
	}
	return link.Frame{}, fmt.Errorf("the agent has no call %.40q: upgrade the agent before the library", call.Op)
}

// alarmTimeOf returns the time for the alarm that a frame asks for: the earlier of the alarms for its
// deadline and for its jobs. It returns the zero time if the frame has neither.
func alarmTimeOf(f link.Frame) (at time.Time) {
	if f.At != 0 {
		at = time.UnixMilli(f.At)
	}
	if f.JobsAt == 0 {
		return at
	}
	if forJobs := jobrow.AlarmTime(f.JobsAt); at.IsZero() || forJobs.Before(at) {
		return forJobs
	}
	return at
}

// outlast handles [link.OpOutlast]: it waits until a key has begun to stop. The State then ends the key's
// watches, because a request that kept watching would delay the key's move.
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

// setAlarm makes sure that a key's alarm is no later than at. It fails if the epoch has ended.
func (r *run) setAlarm(ctx context.Context, id placement.Identity, epoch placement.Epoch, at time.Time) error {
	a := r.keys.Find(id, epoch)
	if a == nil {
		return fmt.Errorf("this service does not own %v under epoch %d", id, epoch)
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.HookTimeout)
	defer cancel()
	return a.WakeBy(ctx, at)
}

// callAlarm implements [lookupclient.Kind.Alarm]. The alarm goes to the kind's State, or with --alarms to
// the alarm hook if no State takes alarms.
func (r *run) callAlarm(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	r.keys.ObserveAlarm(a)
	if err := r.proxy.gate.enter(ctx, a); err != nil {
		return time.Time{}, err
	}
	defer r.proxy.gate.leave(nil)
	if r.config.Alarms && !r.links.TakesAlarms(a.Identity.Kind) {
		return r.hooks.alarm(ctx, a)
	}
	next, err := r.callDeadline(ctx, a)
	if errors.Is(err, link.ErrNoState) {
		// The alarm may have been set by another version of the service, which has the option. A success
		// would end the alarm, so fail, and let the leader retry.
		err = errors.New("the service has no State with a deadline or jobs for this kind: " +
			"open it when the service starts, or set --alarms for a hook")
	}
	if err != nil {
		r.hooks.reportFailure("alarm", a.Identity, err)
	}
	if errors.Is(err, link.ErrClosed) {
		// The link has closed, so the key's callback may have crashed the service. The leader suspects the
		// key only if its alarm is still running when the member is closed. So give the agent time to
		// notice the exit.
		ctxtime.Wait(ctx, crashTime)
	}
	return next, err
}

// callDeadline asks a State to handle a key's alarm, and returns the time for the key's next alarm, or the
// zero time if it needs none.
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

// repeatDelay returns the delay before the next call for a key whose deadline is still in the past. The
// key's callback may be handling several deadlines of the same moment, which should be quick. Or it may
// only be counting its failures, which should back off. So the delay grows with the time for which the
// deadline has stayed the same: it is 1s after 5s, for example.
func repeatDelay(unchangedFor time.Duration) time.Duration {
	return min(max(unchangedFor/5, repeatDelayMin), repeatDelayMax)
}

// deadlineTimeout returns how long one call of onDeadline, or of the alarm hook, may run.
func (c *Config) deadlineTimeout() time.Duration { return max(c.HookTimeout, time.Minute) }

var errKeyStops = errors.New("the key is stopping")

// untilStopping returns a context that ends once a key has begun to stop, but no earlier than after grace.
// The stop of a key waits for its running alarm. So the alarm should give up, and leave its work to the
// next owner.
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
