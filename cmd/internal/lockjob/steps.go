package lockjob

import (
	"context"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

// stepInterval is how often berth checks whether background steps are still running. When a step exits, a
// signal usually wakes berth earlier. But a step also ends by becoming a daemon, and no signal reports that.
const stepInterval = time.Second

// awaitSteps runs after the command has exited. The command may have left background steps, which are
// processes that still run in berth's session. Like flock(1), awaitSteps keeps the lock until those have
// exited. It reports whether the job must be stopped, because ctx is done or the lock is lost.
func (r *Runner) awaitSteps(ctx context.Context) (mustStop bool) {
	steps, running := r.job.Steps()
	if running {
		// The callback prints a message, which can block. That must not delay a stop.
		go r.OnBackgroundSteps(formatPIDs(proctree.PIDs(steps)))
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
	// A signal to the whole process group can end the steps before the loop has seen that ctx is done.
	if ctx.Err() != nil {
		return true
	}
	if daemons := r.job.List(); len(daemons) > 0 {
		r.Logf("note: the command left background processes%s in their own session, which the lock no longer covers",
			formatPIDs(proctree.PIDs(daemons)))
	}
	r.job.Disown()
	return false
}
