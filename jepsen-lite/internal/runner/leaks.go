package runner

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// leakBaseline is the resource usage before a run.
type leakBaseline struct{ goroutines int }

func newLeakBaseline() leakBaseline { return leakBaseline{runtime.NumGoroutine()} }

// leakGracePeriod is how long resources may take to be released after a run.
const leakGracePeriod = 3 * time.Second

// awaitLeaks returns the resources that are still in use after the grace period. It polls, because
// goroutines and threads exit asynchronously.
func (b leakBaseline) awaitLeaks(r *run) *history.Leaks {
	for deadline := time.Now().Add(leakGracePeriod); ; time.Sleep(20 * time.Millisecond) {
		if l := b.currentLeaks(r); len(l.What) == 0 || time.Now().After(deadline) {
			return l
		}
	}
}

// currentLeaks returns the resources in use beyond the baseline. It excludes the recorder's
// goroutine, which is still running.
func (b leakBaseline) currentLeaks(r *run) *history.Leaks {
	const recorder = 1
	l := &history.Leaks{Goroutines: max(0, runtime.NumGoroutine()-b.goroutines-recorder)}
	if l.Goroutines > 0 {
		l.What = append(l.What, stacks())
	}
	if r.cluster != nil {
		for _, w := range r.allProcesses() {
			if w.Runs() {
				l.Processes++
				l.What = append(l.What, fmt.Sprintf("%s, process %d", w.Name, w.PID()))
			}
		}
		r.cluster.mu.Lock()
		for _, d := range r.cluster.mu.disks {
			if d.Mounted() {
				l.Mounts++
				l.What = append(l.What, d.Dir())
			}
		}
		r.cluster.mu.Unlock()
	}
	if r.hosts != nil {
		left := r.hosts.leakedNamespaces()
		l.Namespaces = len(left)
		l.What = append(l.What, left...)
	}
	if _, err := os.Lstat(r.resourcePath()); err == nil {
		l.Files++
		l.What = append(l.What, r.resourcePath())
	}
	return l
}

// stacksMax limits the bytes of goroutine stacks in a leak report.
const stacksMax = 4000

func stacks() string {
	b := make([]byte, 64<<10)
	b = b[:runtime.Stack(b, true)]
	return strings.ToValidUTF8(string(b[:min(len(b), stacksMax)]), "?")
}
