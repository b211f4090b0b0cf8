package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
)

// runState is a phase of one run of the service. Each state has one method of [run], which waits
// for an event and returns the next state.
//
//	State        Event                                                Next state
//	starting     the service passes a health check                    joining
//	starting     the agent shuts down                                 terminating
//	starting     the start timeout passes                             ended
//	joining      the cluster rejects the member                       ended
//	joining      the cluster accepts the member                       serving
//	joining      the agent shuts down, or the service is retired      terminating
//	serving      the agent shuts down                                 lingering
//	serving      the service is retired                               leaving
//	serving      the member stops by itself                           ended, with a kill
//	lingering    the linger ends, or the service is idle or retired   leaving
//	leaving      each key is released, or held without requests       terminating
//	leaving      a deactivate hook has failed for good                rescuing
//	rescuing     the other keys are saved                             ended, with a kill
//	terminating  the processes exit, or a timeout kills them          releasing
//	terminating  the processes survive SIGKILL                        ended
//	releasing    the member has released the held keys, and has left  ended
//	any          the service is killed                                ended
//
// A service is retired if it needs a graceful restart: after failed health checks, or a stuck key.
// The leave timeout bounds all states after serving, apart from the time of --linger.
//
// A kill never waits for the state machine. The goroutine that sees a failure calls service.kill,
// which cancels service.ctx. SIGKILL and Member.Close follow concurrently, and the remaining states
// pass without waiting. A lost lease goes through [service.killForLostLease].
type runState int

const (
	stateStarting runState = iota
	stateJoining
	stateServing
	stateLingering
	stateLeaving
	stateRescuing
	stateTerminating
	stateReleasing
	stateEnded
)

const (
	// requestMargin lets a request that takes exactly the stop timeout finish.
	requestMargin = 500 * time.Millisecond
	// releaseTime is the part of the leave timeout that is reserved for releasing held keys.
	releaseTime = 2 * time.Second
	// exitMargin is the time between the kill of a service that does not exit, and that release.
	exitMargin = time.Second
	// workerStartTime is how long the other workers of a ready service get to start.
	workerStartTime = 3 * time.Second
	// stopPollInterval is how often a stopping run counts its keys and requests.
	stopPollInterval = 20 * time.Millisecond
)

// run is one run of the service, with its member.
type run struct {
	*supervisor
	shutdown context.Context // done when the agent shuts down
	service  *service
	proxy    *serviceProxy
	member   *lookupclient.Member // nil before stateServing
	hooks    *hooks               // used only with --hooks
	hold     *keyHold             // used only without

	leaveOnce     sync.Once
	leaveReturned *event
	exitDeadline  time.Time // if not zero, the service may save on SIGTERM at least until then
	saveKilled    bool      // the service was killed while it may have been saving on SIGTERM

	// tasks, such as the health checks, run until the service gets a signal.
	tasks     sync.WaitGroup
	tasksCtx  context.Context
	stopTasks context.CancelFunc
}

func newRun(shutdown context.Context, s *supervisor, svc *service) *run {
	r := &run{supervisor: s, shutdown: shutdown, service: svc, hooks: newHooks(svc), leaveReturned: newEvent()}
	r.hold = &keyHold{service: svc, polls: s.front.polls, began: newEvent(), ended: newEvent()}
	r.tasksCtx, r.stopTasks = context.WithCancel(svc.ctx)
	r.proxy = newServiceProxy(s.upstream, s.config.ResponseTimeout, s.report)
	r.proxy.pool = svc.pool
	r.proxy.requests, r.proxy.leavesBodies = &svc.activity.requests, &svc.leavesBodies
	return r
}

// execute returns why the service has stopped, or nil after a graceful shutdown. The processes have
// then exited, unless the error says otherwise.
func (r *run) execute() error {
	steps := [...]func() (runState, error){
		stateStarting:    r.start,
		stateJoining:     r.join,
		stateServing:     r.serve,
		stateLingering:   r.cordonAndLinger,
		stateLeaving:     r.leave,
		stateRescuing:    r.rescue,
		stateTerminating: r.terminate,
		stateReleasing:   r.release,
	}
	var err error
	for state := stateStarting; state != stateEnded; {
		state, err = steps[state]()
	}
	return r.end(err)
}

// start waits until the service is ready.
func (r *run) start() (runState, error) {
	err := r.service.awaitReady(r.shutdown)
	switch {
	case r.shutdown.Err() != nil:
		return stateTerminating, nil
	case err != nil:
		return stateEnded, r.startFailure(err)
	}
	if !r.wasReady {
		go r.warnOfWorkers() // a stop must not wait for it: reading /proc can take many seconds
	}
	r.wasReady = true
	r.tasks.Go(func() { r.service.watchHealth(r.tasksCtx) })
	r.front.attach(r.proxy, nil)
	return stateJoining, nil
}

// warnOfWorkers warns if several processes could each have a copy of a key, under the same epoch.
func (r *run) warnOfWorkers() {
	if !ctxtime.Wait(r.tasksCtx, workerStartTime) {
		return
	}
	if pids := r.host.workers(r.tasksCtx); len(pids) > 1 {
		r.report.log.Warn("several processes share --upstream, so a key can have several copies; run one worker for each agent", "pids", pids)
	}
}

// join waits for the cluster for as long as the service lives.
func (r *run) join() (runState, error) {
	joining, cancel := context.WithCancel(r.shutdown)
	defer cancel()
	defer context.AfterFunc(r.service.retired, cancel)()
	member, err := r.client.Join(joining, r.memberConfig())
	switch {
	case err == nil:
	case joining.Err() != nil:
		return stateTerminating, nil
	default:
		return stateEnded, err
	}
	r.member = member
	r.replaceIncarnation() // first, because a closed member has no incarnation
	context.AfterFunc(r.service.ctx, member.Close)
	r.front.attach(r.proxy, member)
	return stateServing, nil
}

func (r *run) memberConfig() lookupclient.MemberConfig {
	kind := lookupclient.Kind{IdleTimeout: r.config.IdleTimeout, StopTimeout: r.config.requestTime() + requestMargin, Run: r.hold.run}
	if r.config.Hooks != "" {
		kind.Activate = r.hooks.activate
		kind.Run = r.hooks.run
		kind.Deactivate = r.hooks.deactivate
		kind.DeactivateTimeout = memberSaveTimeout
		kind.MaxActivating = r.config.MaxHooks
	}
	if r.config.Alarms {
		kind.Alarm, kind.AlarmTimeout = r.hooks.alarm, r.config.HookTimeout
		r.service.alarms.track(&kind)
	}
	config := r.config.Member
	config.Address = r.address
	config.Linger = lookupclient.LingerMax // the run ends it
	config.LingerKept = r.savesOnExit()
	config.NoRejoin = true // A3: no new incarnation while these processes live
	config.OnLeaseLost = r.service.killForLostLease
	config.Kinds = map[string]lookupclient.Kind{}
	for _, route := range r.front.table.routes {
		if route.kind != "" {
			config.Kinds[route.kind] = kind
		}
	}
	return config
}

// replaceIncarnation frees the keys of the previous run, without a wait for its lease.
func (r *run) replaceIncarnation() {
	previous := r.incarnation
	r.incarnation = r.member.State().Incarnation
	r.takeover.joined(r.tasksCtx, r.member, r.incarnation)
	r.report.log.Info("joined the cluster", "incarnation", r.incarnation, "address", r.member.Address())
	r.tasks.Go(func() {
		err := r.member.DeclareStopped(r.tasksCtx, previous)
		interrupted := r.tasksCtx.Err() != nil || errors.Is(err, lookupclient.ErrClosed)
		if err != nil && !interrupted {
			r.report.log.Warn("the previous run's keys stay placed until its lease expires", "error", err)
		}
	})
}

// serve waits for a shutdown or a failure.
func (r *run) serve() (runState, error) {
	select {
	case <-r.shutdown.Done():
		return stateLingering, nil
	case <-r.service.retired.Done(): // also at each kill
		if r.service.ctx.Err() == nil {
			return stateLeaving, nil
		}
	case <-r.member.Done():
		if err := r.member.Err(); errors.Is(err, lookupclient.ErrLeaseLost) {
			r.service.killForLostLease()
		} else {
			r.service.kill(err)
		}
	}
	return stateEnded, context.Cause(r.service.ctx)
}

// cordonAndLinger takes no new keys, and lets keys and requests finish within --linger.
func (r *run) cordonAndLinger() (runState, error) {
	pollsAnswered := r.front.polls.currentPolls()
	pollDeadline := time.Now().Add(min(r.config.StopTimeout, r.config.LeaveTimeout/3))
	r.front.creator.stop(r.service.retired, r.linger.ctx)
	r.report.log.Info("leaving the cluster", "keys", r.member.State().Held, "linger", r.linger.limit)
	if r.linger.limit > 0 {
		ended := func() bool { return r.linger.ctx.Err() != nil || r.service.retired.Err() != nil }
		if r.front.creator.mayRenew() {
			r.await(func() bool { return ended() || !r.front.creator.mayRenew() })
		}
		r.beginLeave()
		r.awaitUntil(time.Now().Add(r.linger.limit), func() bool {
			keysFinished := r.leaveReturned.hasFired() || r.hold.servesOnlyAlwaysOn()
			isIdle := keysFinished && r.hasNoKeylessRequest()
			return isIdle || ended()
		})
	} else if !pollsAnswered() {
		r.awaitUntil(pollDeadline, pollsAnswered)
	}
	return stateLeaving, nil
}

// leave stops all keys, and lets the running requests finish.
func (r *run) leave() (runState, error) {
	begin, timeout := r.linger.leaveStart(), r.config.LeaveTimeout
	saveTime := begin.Add(r.config.saveStart())
	requestsEnd := time.Now().Add(min(r.config.requestTime(), time.Until(saveTime)))
	r.at(begin.Add(timeout), func() {
		if !r.leaveReturned.hasFired() { // the remaining keys get new owners when the lease expires
			r.service.kill(fmt.Errorf("--leave-timeout %v has passed", timeout))
		}
	})
	if r.savesOnExit() {
		r.holdKeys(begin)
	} else {
		r.at(saveTime.Add(requestMargin), func() { r.proxy.requests.cancelStopping(saveTime) })
	}
	r.member.EndLinger()
	r.beginLeave()
	r.await(func() bool {
		saveIsDue := r.savesOnExit() && time.Since(saveTime) > requestMargin
		return saveIsDue || r.leaveReturned.hasFired() || r.hold.holdsAll() || r.hooks.stuck.hasFired()
	})
	if r.hooks.stuck.hasFired() {
		return stateRescuing, nil
	}
	r.finishKeylessRequests(time.Until(requestsEnd))
	return stateTerminating, nil
}

// savesOnExit reports whether the keys wait for the service's exit. --leave-rate promises a gradual
// release, and held keys are released together.
func (r *run) savesOnExit() bool { return r.config.Hooks == "" && r.config.Member.LeaveRate == 0 }

// holdKeys makes the member keep its keys until the service has exited, or the leave timeout is near.
func (r *run) holdKeys(begin time.Time) {
	timeout := r.config.LeaveTimeout
	holdTime := timeout - min(releaseTime, timeout/2)
	if r.config.ExtendStop {
		r.exitDeadline = begin.Add(holdTime - exitMargin)
	}
	r.at(begin.Add(holdTime), func() {
		if !r.hold.ended.hasFired() && !r.leaveReturned.hasFired() {
			r.report.log.Warn("releasing the keys before the service has exited; raise --leave-timeout")
		}
		r.hold.ended.fire()
	})
	r.finishKeylessRequests(min(r.config.StopTimeout, timeout/3) - time.Since(begin)) // first, while the keys are still served
	r.hold.began.fire()
}

// rescue saves what can be saved before the kill that frees a stuck key.
func (r *run) rescue() (runState, error) {
	r.hooks.saveAll()
	r.finishKeylessRequests(r.config.StopTimeout)
	r.service.kill(context.Cause(r.service.retired))
	return stateEnded, r.stopResult()
}

// terminate lets a service that has no requests exit.
func (r *run) terminate() (runState, error) {
	if r.service.ctx.Err() != nil {
		return stateEnded, r.stopResult()
	}
	r.detach()
	limit := max(r.config.StopTimeout, time.Until(r.exitDeadline))
	limit = min(limit, r.config.LeaveTimeout-time.Since(r.linger.leaveStart()))
	killed, err := r.service.terminate(limit)
	if err != nil {
		return stateEnded, err
	}
	r.saveKilled = killed && r.hold.hadKeys.Load()
	return stateReleasing, nil
}

// release releases the keys that were held for the service's exit.
func (r *run) release() (runState, error) {
	r.hold.ended.fire()
	if r.member != nil {
		r.await(r.leaveReturned.hasFired)
	}
	return stateEnded, r.stopResult()
}

// stopResult returns the result of a run that has tried to stop gracefully.
func (r *run) stopResult() error {
	if r.shutdown.Err() == nil {
		return context.Cause(r.service.retired)
	}
	if err := context.Cause(r.service.ctx); err != nil {
		return fmt.Errorf("killed the service before it had released its keys: %v", err)
	}
	if r.saveKilled {
		return errors.New("killed the service, which may not have saved its keys: it did not exit in time after SIGTERM; raise --leave-timeout, and --stop-timeout if it is set")
	}
	return nil
}

// beginLeave calls Member.Leave in the background, once. A kill closes the member, which ends it.
func (r *run) beginLeave() {
	r.leaveOnce.Do(func() {
		go func() {
			defer r.leaveReturned.fire()
			if err := r.member.Leave(context.Background()); err != nil {
				r.service.kill(err)
			}
		}()
	})
}

// finishKeylessRequests sends new requests without a key to other agents, and waits for the running
// ones.
func (r *run) finishKeylessRequests(timeout time.Duration) {
	r.front.detachKeyless()
	r.awaitUntil(time.Now().Add(timeout), r.hasNoKeylessRequest)
}

func (r *run) hasNoKeylessRequest() bool { return r.proxy.keyless.Load() == 0 }

// await returns when done reports true, or the service is killed.
func (r *run) await(done func() bool) {
	for ctxtime.Wait(r.service.ctx, stopPollInterval) {
		if done() {
			return
		}
	}
}

func (r *run) awaitUntil(deadline time.Time, done func() bool) {
	r.await(func() bool { return done() || !time.Now().Before(deadline) })
}

// at calls f at a time, unless the run has ended.
func (r *run) at(t time.Time, f func()) {
	go func() {
		if ctxtime.Wait(r.service.ctx, time.Until(t)) {
			f()
		}
	}()
}

// detach stops all traffic to the service.
func (r *run) detach() {
	r.front.attach(nil, nil)
	r.proxy.pool.CloseIdleConnections()
	r.stopTasks()
	r.tasks.Wait()
}

// end kills what is left of the service, and waits until nothing of the run remains.
func (r *run) end(cause error) error {
	r.service.kill(cause)
	if r.member != nil {
		r.member.Close() // waits for the requests and hooks, so none of them reaches the next run
	}
	r.detach()
	if err := r.service.process.wait(); err != nil {
		return err
	}
	r.takeover.stopped(cause == nil)
	return cause
}
