package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
)

// runState is a phase of one run of the service. Each state has one method of [run], which waits
// for an event and returns the next state.
//
//	State        Event                                     Next state
//	starting     the service passes a health check         joining
//	joining      the cluster accepts the member            serving
//	either       the agent shuts down                      terminating
//	serving      the agent shuts down                      leaving
//	leaving      the member has released all keys          terminating
//	terminating  the processes have exited                 ended
//	any          the service is killed                     ended
//
// A kill never waits for the state machine. The goroutine that sees a failure calls service.kill,
// which sends SIGKILL and closes the member. A lost lease goes through [service.killForLostLease].
type runState int

const (
	stateStarting runState = iota
	stateJoining
	stateServing
	stateLeaving
	stateTerminating
	stateEnded
)

// killMargin lets the agent kill the service before the member gives up on the deactivate hook.
const killMargin = 500 * time.Millisecond

// run is one run of the service, with its member.
type run struct {
	*supervisor
	shutdown context.Context // done when the agent shuts down
	service  *service
	proxy    *serviceProxy
	member   *lookupclient.Member // nil before stateServing

	// tasks, such as the health checks, run until the service gets a signal.
	tasks     sync.WaitGroup
	tasksCtx  context.Context
	stopTasks context.CancelFunc
}

func newRun(shutdown context.Context, s *supervisor, svc *service) *run {
	r := &run{supervisor: s, shutdown: shutdown, service: svc}
	r.tasksCtx, r.stopTasks = context.WithCancel(svc.ctx)
	r.proxy = newServiceProxy(s.upstream, s.config.ResponseTimeout, s.report)
	r.proxy.transport.DialContext = s.host.dialService
	return r
}

// execute returns why the service has stopped, or nil after a graceful shutdown. The processes have
// then exited, unless the error says otherwise.
func (r *run) execute() error {
	steps := [...]func() (runState, error){
		stateStarting:    r.start,
		stateJoining:     r.join,
		stateServing:     r.serve,
		stateLeaving:     r.leave,
		stateTerminating: r.terminate,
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
		return stateEnded, err
	}
	r.tasks.Go(func() { r.service.watchHealth(r.tasksCtx) })
	r.front.attach(r.proxy, nil)
	return stateJoining, nil
}

// join waits for the cluster for as long as the service lives.
func (r *run) join() (runState, error) {
	joining, cancel := context.WithCancel(r.shutdown)
	defer cancel()
	defer context.AfterFunc(r.service.ctx, cancel)()
	member, err := r.client.Join(joining, r.memberConfig())
	switch {
	case err == nil:
	case r.shutdown.Err() != nil:
		return stateTerminating, nil
	case r.service.ctx.Err() != nil:
		return stateEnded, context.Cause(r.service.ctx)
	default:
		return stateEnded, err
	}
	r.member = member
	context.AfterFunc(r.service.ctx, member.Close)
	r.front.attach(r.proxy, member)
	r.replaceIncarnation()
	return stateServing, nil
}

func (r *run) memberConfig() lookupclient.MemberConfig {
	kind := lookupclient.Kind{IdleTimeout: r.config.IdleTimeout, StopTimeout: r.config.StopTimeout + killMargin}
	if r.config.Hooks != "" {
		h := hooks{r.service, r.report}
		kind.Activate = h.activate
		kind.Run = h.run
		kind.Deactivate = h.deactivate
	}
	config := r.config.Member
	config.Address = r.address
	config.NoRejoin = true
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
		return stateLeaving, nil
	case <-r.service.ctx.Done():
	case <-r.member.Done():
		if err := r.member.Err(); errors.Is(err, lookupclient.ErrLeaseLost) {
			r.service.killForLostLease()
		} else {
			r.service.kill(err)
		}
	}
	return stateEnded, context.Cause(r.service.ctx)
}

// leave deactivates and releases all keys, and lets the requests without a key finish.
func (r *run) leave() (runState, error) {
	r.front.creator.stop(r.service.ctx)
	finishing, cancel := r.linger.countdown(r.service.ctx, r.config.StopTimeout)
	defer cancel()
	r.report.log.Info("leaving the cluster", "keys", r.member.State().Held, "linger", r.linger.limit)
	if err := r.linger.leave(r.member, r.config.LeaveTimeout); err != nil {
		r.service.kill(err) // the remaining keys get new owners when the lease expires
	}
	if err := context.Cause(r.service.ctx); err != nil {
		return stateEnded, fmt.Errorf("killed the service before it had released its keys: %v", err)
	}
	r.front.attach(r.proxy, nil)
	for r.proxy.keyless.Load() > 0 && finishing.Err() == nil {
		time.Sleep(connectionPollInterval)
	}
	return stateTerminating, nil
}

// terminate lets a service that has no keys exit.
func (r *run) terminate() (runState, error) {
	r.detach()
	return stateEnded, r.service.terminate()
}

// detach stops all traffic to the service.
func (r *run) detach() {
	r.front.attach(nil, nil)
	r.proxy.transport.CloseIdleConnections()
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
	return cause
}
