package check

import (
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkRun verifies that the run completed and that the test itself did not fail.
func checkRun(h *history.History, _ *Options, f *findings) {
	f.checked++
	switch {
	case h.End == nil:
		f.unknown("the run was interrupted: the history stops at %s without an end event", formatTime(h.Last))
	case h.End.V.Timing && f.excuse(h, 0, h.End.At, h.End.V.Error):
	case h.End.V.Error != "":
		f.unknown("the test itself failed: %s", h.End.V.Error)
	}
}

// checkProcesses verifies that no process crashed and that neither the test nor a server leaked
// resources.
func checkProcesses(h *history.History, _ *Options, f *findings) {
	for i := range h.Processes {
		p := &h.Processes[i]
		f.checked++
		if p.V.What == history.ProcessCrash {
			f.violation(p.V.Name, p.At, p.At, nil, "%s crashed: %s", p.V.Name, p.V.Status)
		}
	}
	for i := range h.Leaks {
		l := &h.Leaks[i]
		f.checked++
		if n := l.V.Goroutines + l.V.Processes + l.V.Namespaces + l.V.Mounts + l.V.Files; n > 0 {
			f.violation("", l.At, l.At, nil, "the run leaked %d goroutines, %d processes, %d namespaces, %d mounts and %d files: %s",
				l.V.Goroutines, l.V.Processes, l.V.Namespaces, l.V.Mounts, l.V.Files, strings.Join(l.V.What, ", "))
		}
	}
	if h.End != nil && len(h.Leaks) == 0 {
		f.unknown("the history has no leak check")
	}
	checkUsage(h, f)
}

// checkUsage compares each server's final resource usage with the highest initial usage of any
// server. A server's own initial usage is no baseline, because leadership moves and servers restart
// or join later.
func checkUsage(h *history.History, f *findings) {
	goroutines, descriptors := h.Run.Bounds.Goroutines, h.Run.Bounds.Descriptors
	if goroutines == 0 && descriptors == 0 {
		return
	}
	var most history.Usage
	final := map[string]bool{}
	for i := range h.Usages {
		if u := &h.Usages[i].V; !u.Final {
			most.Goroutines, most.Descriptors = max(most.Goroutines, u.Goroutines), max(most.Descriptors, u.Descriptors)
		}
	}
	for i := range h.Usages {
		u := &h.Usages[i]
		if !u.V.Final {
			continue
		}
		f.checked++
		final[u.V.Server] = true
		for _, x := range []struct {
			what             string
			had, has, within int
		}{
			{"goroutines", most.Goroutines, u.V.Goroutines, goroutines},
			{"file descriptors", most.Descriptors, u.V.Descriptors, descriptors},
		} {
			if x.within > 0 && x.has > x.had+x.within {
				f.violation(u.V.Server, u.At, u.At, nil,
					"%s ended with %d %s; no server started with more than %d, and the allowed growth is %d",
					u.V.Server, x.has, x.what, x.had, x.within)
			}
		}
	}
	if h.End == nil || h.End.V.Error != "" {
		return
	}
	if most == (history.Usage{}) {
		f.unknown("the history has no initial resource usage of any server")
	}
	for _, s := range h.FinalServers() {
		if !final[s] {
			f.unknown("the history has no final resource usage of %s", s)
		}
	}
}
