package agent

import (
	"fmt"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// This file checks the sockets of a service that has become ready. The agent rejects a service that clients
// can reach directly, or that has several worker processes. A restart would not help, so these errors are
// not of the type service.Failure, and the agent exits.

// workerStartTime is the delay before the second search for workers. A service is ready as soon as its
// first worker responds, and the other workers may still be starting then.
const workerStartTime = 3 * time.Second

// checkSockets returns an error if it would be unsafe to give the service any key.
func (r *run) checkSockets() error {
	if err := r.checkExposure(); err != nil {
		return err
	}
	return r.checkWorkers()
}

// checkExposure returns an error if the service listens beyond loopback, where clients can bypass the
// agent. That would break the invariant A4 in the package's documentation.
func (r *run) checkExposure() error {
	if r.config.Insecure {
		return nil
	}
	address := r.host.ExposedAddress(r.shutdown)
	if address == "" {
		return nil
	}
	return fmt.Errorf("the service listens at %s, where clients can bypass the agent, call hooks and forge Berth-Epoch; "+
		"let it listen only at %s, or set --insecure (BERTH_INSECURE=true)", address, r.upstream.Address)
}

// checkWorkers returns an error if several processes accept the service's connections. Each could then keep
// its own copy of a key, and all would have the same epoch, so no fencing token would tell them apart.
func (r *run) checkWorkers() error {
	pids := r.host.Workers(r.tasksCtx)
	if len(pids) < 2 {
		return nil
	}
	return fmt.Errorf("several processes accept connections at --upstream (pids %v), so each would have its own copy of a key; "+
		"run one worker process, and use threads or more agents", pids)
}

// checkLateWorkers repeats checkWorkers after workerStartTime, and stops the service gracefully if that
// fails.
func (r *run) checkLateWorkers() {
	if !ctxtime.Wait(r.tasksCtx, workerStartTime) {
		return
	}
	if err := r.checkWorkers(); err != nil {
		r.service.Retire(err)
	}
}
