package runner

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// worker is a process and the run's bookkeeping for it.
type worker struct {
	*procs.Process
	kind string // server, member or client
	// mustExitCleanly requires exit status 0 after SIGTERM. It is always set for servers. For other
	// processes it is set only in scenarios in which the cluster stays reachable, so that they can
	// leave.
	mustExitCleanly bool

	mu sync.Mutex
	// exitExpected allows the running process to exit, because it is being killed, its disk is
	// failing, or it was removed.
	exitExpected bool
	// stopRequested indicates that the running process was sent SIGTERM.
	stopRequested bool
	// leaving indicates that the server is being removed from the cluster. It may then exit after
	// every restart too.
	leaving bool
	// diskFaults are the active disk faults. diskErrors are the error strings of all disk faults
	// since the process started. The process may exit if its log names one of them.
	diskFaults []*nemesis.DiskFault
	diskErrors []string
	// activeFaults counts the faults that keep the process paused (history.ProcessStop) or down
	// (history.ProcessKill). clockFaults are the active clock faults.
	activeFaults map[string]int
	clockFaults  []*nemesis.ClockFault
	// exitRecorded is closed once the latest exit is in the history. It is nil before the first
	// start.
	exitRecorded chan struct{}
}

// expectExit allows the running process to exit.
func (w *worker) expectExit() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exitExpected = true
}

// markStopRequested records that the running process is about to get SIGTERM.
func (w *worker) markStopRequested() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exitExpected, w.stopRequested = true, w.Runs()
}

// setLeaving records that the server is being removed, or that its removal failed.
func (w *worker) setLeaving(yes bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leaving, w.exitExpected = yes, w.exitExpected || yes
}

// isLeaving reports whether the server is being removed from the cluster.
func (w *worker) isLeaving() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leaving
}

// exitAllowed reports whether the latest exit was allowed: the test caused it, or the process
// logged an injected disk error.
func (w *worker) exitAllowed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	how := w.ExitStatus()
	failedExit := w.mustExitCleanly && w.stopRequested && !w.leaving && how != "exit status 0" && strings.HasPrefix(how, "exit status ")
	if excused := w.exitExpected && !failedExit; excused || len(w.diskErrors) == 0 {
		return excused
	}
	last := w.Tail(logTailBytes)
	return slices.ContainsFunc(w.diskErrors, func(word string) bool { return strings.Contains(last, word) })
}

// stopAll shuts the processes down gracefully and concurrently. The error names those that did not
// exit in time.
func stopAll(list []*worker) error {
	errs := make(chan error, len(list))
	for _, w := range list {
		w.markStopRequested()
		go func() { errs <- w.Process.Stop(stopTimeout) }()
	}
	var all []error
	for range list {
		all = append(all, <-errs)
	}
	return errors.Join(all...)
}
