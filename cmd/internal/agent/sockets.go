package agent

import (
	"fmt"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// This file refuses a service whose sockets would break what the agent promises. Its errors are not
// a service.Failure, because a restart would not help.

// workerStartTime is how long the other workers of a ready service get to start.
const workerStartTime = 3 * time.Second

// checkSockets returns an error if the service must get no key.
func (r *run) checkSockets() error {
	if err := r.checkExposure(); err != nil {
		return err
	}
	return r.checkWorkers()
}

// checkExposure returns an error if clients can bypass the agent (A4).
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

// checkWorkers returns an error if several processes could each have a copy of a key, under the same epoch.
func (r *run) checkWorkers() error {
	pids := r.host.Workers(r.tasksCtx)
	if len(pids) < 2 {
		return nil
	}
	return fmt.Errorf("several processes accept connections at --upstream (pids %v), so each would have its own copy of a key; "+
		"run one worker process, and use threads or more agents", pids)
}

// checkLateWorkers stops the service gracefully if workers have started since it became ready.
func (r *run) checkLateWorkers() {
	if !ctxtime.Wait(r.tasksCtx, workerStartTime) {
		return
	}
	if err := r.checkWorkers(); err != nil {
		r.service.Retire(err)
	}
}
