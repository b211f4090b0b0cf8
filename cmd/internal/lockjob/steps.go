package lockjob

import (
	"context"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

// stepInterval is how often berth looks for background steps. An exit usually wakes it earlier, but
// no signal reports a step that has become a daemon.
const stepInterval = time.Second

// awaitSteps keeps the lock while the command's background steps run, as flock(1) does. It reports
// whether the job has to be stopped.
func (r *Runner) awaitSteps(ctx context.Context) (mustStop bool) {
	steps, running := r.job.Steps()
	if running {
		go r.OnBackgroundSteps(formatPIDs(proctree.PIDs(steps))) // a blocked output must not delay a stop
		r.startWitness()
	}
	for ; running; _, running = r.job.Steps() {
		select {
		case <-ctx.Done():
			return true
		case <-r.Lock.Context().Done():
			return true
		case sig := <-r.signals:
			r.handleOrSuspend(ctx, sig)
		case <-time.After(stepInterval):
		}
	}
	if ctx.Err() != nil { // a signal to the process group may have ended the steps
		return true
	}
	if daemons := r.job.List(); len(daemons) > 0 {
		r.Logf("note: the command left background processes%s in their own session, which the lock no longer covers",
			formatPIDs(proctree.PIDs(daemons)))
	}
	r.job.Disown()
	return false
}
