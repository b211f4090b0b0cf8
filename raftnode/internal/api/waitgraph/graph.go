// Package waitgraph finds deadlocks in the waits that members report to the leader. No member could:
// it sees only its own queues. The graph is not replicated, because members repeat their reports.
//
// A node is a turn, and not an activation. A wait normally ends only with its holder's turn, whose ID
// is never used again, so an outdated report closes no cycle.
package waitgraph

import (
	"fmt"
	"sync"
	"time"
)

const (
	// reportTTL is how long the report of a member that has vanished is kept.
	reportTTL = time.Second
	// waitsMax limits the waits of all reports together.
	waitsMax = 100_000
	// stepsMax limits the waits that the searches for one report follow.
	stepsMax = 100_000
)

// ErrFull means that a report was not recorded.
var ErrFull = fmt.Errorf("more than %d calls between identities are waiting", waitsMax)

// Wait states that the turn Caller waits for the turn Holder.
type Wait struct {
	Caller, Holder uint64
	// Overdue indicates that the wait has lasted long enough to make a cycle a deadlock.
	Overdue bool
}

// Graph is a wait-for graph. The zero value is empty. It is safe for concurrent use.
type Graph struct {
	mu       sync.Mutex
	reports  map[uint64]report
	byCaller map[uint64]map[*Wait]struct{}
	size     int // of all reports
	swept    time.Time
}

type report struct {
	waits    []Wait
	received time.Time
}

// Report replaces a reporter's waits, and retains the slice. It returns those that must be rejected:
// one of each cycle that has an overdue wait. If possible, that is a wait which is not overdue. The
// overdue one then remains, so each further cycle that delays it ends immediately.
func (g *Graph) Report(now time.Time, reporter uint64, waits []Wait) (victims []Wait, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expire(now)
	g.forget(reporter)
	if len(waits) == 0 {
		return nil, nil
	}
	if g.size+len(waits) > waitsMax {
		return nil, ErrFull
	}
	g.record(reporter, report{waits, now})
	steps := stepsMax
	for i, w := range waits {
		if g.isVictim(w, &steps) {
			g.unlink(&waits[i])
			victims = append(victims, w)
		}
	}
	return victims, nil
}

// isVictim searches for a path from the holder of w back to its caller. If w is overdue, all waits
// on the path must be. Otherwise one must be.
func (g *Graph) isVictim(w Wait, steps *int) bool {
	type position struct {
		turn    uint64
		overdue bool // a wait on the path to turn is
	}
	stack := []position{{w.Holder, w.Overdue}}
	seen := map[position]bool{}
	for len(stack) > 0 && *steps > 0 {
		at := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if at == (position{w.Caller, true}) {
			return true
		}
		for next := range g.byCaller[at.turn] {
			*steps--
			to := position{next.Holder, at.overdue || next.Overdue}
			if !seen[to] && (next.Overdue || !w.Overdue) {
				seen[to] = true
				stack = append(stack, to)
			}
		}
	}
	return false
}

func (g *Graph) record(reporter uint64, r report) {
	if g.reports == nil {
		g.reports = map[uint64]report{}
		g.byCaller = map[uint64]map[*Wait]struct{}{}
	}
	g.reports[reporter] = r
	g.size += len(r.waits)
	for i, w := range r.waits {
		if g.byCaller[w.Caller] == nil {
			g.byCaller[w.Caller] = map[*Wait]struct{}{}
		}
		g.byCaller[w.Caller][&r.waits[i]] = struct{}{}
	}
}

func (g *Graph) unlink(w *Wait) {
	delete(g.byCaller[w.Caller], w)
	if len(g.byCaller[w.Caller]) == 0 {
		delete(g.byCaller, w.Caller)
	}
}

func (g *Graph) forget(reporter uint64) {
	waits := g.reports[reporter].waits
	for i := range waits {
		g.unlink(&waits[i])
	}
	g.size -= len(waits)
	delete(g.reports, reporter)
}

func (g *Graph) expire(now time.Time) {
	if now.Sub(g.swept) < reportTTL/10 {
		return
	}
	g.swept = now
	for reporter, r := range g.reports {
		if now.Sub(r.received) >= reportTTL {
			g.forget(reporter)
		}
	}
}
