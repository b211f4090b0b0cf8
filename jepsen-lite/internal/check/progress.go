package check

import (
	"slices"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// phaseStart returns the start time of the named phase, and whether the run reached it.
func phaseStart(h *history.History, name string) (begin int64, ok bool) {
	for _, p := range h.Phases {
		if p.V.Name == name {
			return p.At, true
		}
	}
	return 0, false
}

// checkProgress verifies liveness. After healing, each operation type, each server and each owner
// must work again within the bound. While there are no faults, or only orderly ones, changes must
// not stall.
func checkProgress(h *history.History, _ *Options, f *findings) {
	healed, ok := phaseStart(h, history.PhaseHealed)
	if bound := h.Run.Bounds.Progress; bound > 0 {
		if ok {
			checkRecovery(h, healed, bound, f)
		} else {
			f.unknown("the history has no healed phase")
		}
	}
	if h.Run.Tier > 1 && slices.Contains(h.Run.Workload, WorkActivation) { // the simulator waits for this itself
		checkOwnersActive(h, f)
	}
	if bound := h.Run.Bounds.Gap; bound > 0 {
		checkGaps(h, bound, f)
	}
	if h.Run.Bounds == (history.Bounds{}) {
		f.checked++ // the run has no bounds to check
	}
}

// goal is something that must be observed again after healing. It is one of:
//   - a successful operation of type f;
//   - a response from a server, or a watch message from it;
//   - a holder of a lock;
//   - activity of a process: a client's operation, or a hold of a member or lock holder.
type goal struct {
	f                     history.F
	server, process, lock string
}

const (
	// watchMessage is the pseudo-operation for an event or mark that reaches a watcher.
	watchMessage history.F = "watch message"
	// onDemandActivation is the pseudo-operation for an activation that a member started itself.
	// The history has no call for it. It shows as a hold on an identity that no operation refers
	// to, other than a counter.
	onDemandActivation history.F = "activation on demand"
)

func (g goal) String() string {
	switch {
	case g.lock != "":
		return "holder of " + g.lock
	case g.f != "" && g.server != "":
		return string(g.f) + " from " + g.server
	case g.server != "":
		return "response from " + g.server
	case g.process != "":
		return "activity of process " + g.process
	}
	return "successful " + string(g.f)
}

// clientProcesses returns the member and client processes, and the time at which each first
// started.
func clientProcesses(h *history.History) (names []string, started map[string]int64) {
	started = map[string]int64{}
	for _, p := range h.Processes {
		if p.V.What == history.ProcessStart && (p.V.Kind == "member" || p.V.Kind == "client") && !slices.Contains(names, p.V.Name) {
			names, started[p.V.Name] = append(names, p.V.Name), p.At
		}
	}
	return names, started
}

// processOf returns the process in names that runs the given client or holder, or "". A client's
// name starts with that of its process: a1.2.1 runs in a1.
func processOf(names []string, client string) string {
	i := slices.IndexFunc(names, func(name string) bool {
		rest, ok := strings.CutPrefix(client, name)
		return ok && (rest == "" || rest[0] < '0' || rest[0] > '9')
	})
	if i < 0 {
		return ""
	}
	return names[i]
}

// goalSet holds the required goals, and the time at which each goal was first reached.
type goalSet struct {
	list  []goal
	first map[goal]int64
}

func (x *goalSet) want(g goal) {
	if !slices.Contains(x.list, g) {
		x.list = append(x.list, g)
	}
}

func (x *goalSet) reached(g goal, at int64) {
	if before, ok := x.first[g]; !ok || at < before {
		x.first[g] = at
	}
}

// checkRecovery verifies that each goal is reached within bound, by work that started after
// healing. The goals are one operation of each type used in the run, a response and a watch message
// from each server, activity of each other process, and a holder of each contended lock. For a
// process that starts later, such as one of a restored cluster, the bound counts from its start.
func checkRecovery(h *history.History, healed, bound int64, f *findings) {
	processes, started := clientProcesses(h)
	x := &goalSet{first: map[goal]int64{}}
	for _, s := range h.FinalServers() {
		x.want(goal{server: s})
	}
	for _, name := range processes {
		x.want(goal{process: name})
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		if !op.F.IsFault() {
			x.want(goal{f: op.F})
		}
		if op.Outcome == history.OutcomeOK && op.Begin >= healed {
			// no-ops can succeed even while changes are stuck
			if !foundNothing(op) && (op.F != history.Place || op.Answer.Created) {
				x.reached(goal{f: op.F}, op.End)
			}
			x.reached(goal{server: op.Server}, op.End)
			x.reached(goal{process: processOf(processes, op.Client)}, op.End)
		}
	}
	for i := range h.Holds {
		if b := &h.Holds[i].V; b.To >= healed {
			x.reached(goal{process: processOf(processes, b.Member)}, max(b.From, healed))
			x.reached(goal{lock: b.Lock}, max(b.From, healed))
		}
	}
	if slices.Contains(h.Run.Workload, WorkOnDemand) {
		x.want(goal{f: onDemandActivation})
		x.observeOnDemand(h, healed)
	}
	asked := map[string]int64{}
	// the simulator rotates lock names, and its single watcher may take minutes to reconnect
	if h.Run.Tier != 1 {
		asked = x.wantLocks(h, healed, bound)
		x.wantWatchMessages(h, healed)
	}
	for _, g := range x.list {
		f.checked++
		begin := max(healed, started[g.process], asked[g.lock])
		switch end, seen := x.first[g]; {
		case !seen && h.Last < begin+bound:
			f.unknown("the run ended only %s after healing, before any %s", formatTime(h.Last-healed), g)
		case !seen:
			f.timingViolation(h, g.server, begin, h.Last, "no %s after all faults had healed", g)
		case end > begin+bound:
			f.timingViolation(h, g.server, begin, end,
				"the first %s came %s after healing; the limit is %s",
				g, formatTime(end-begin), formatTime(bound))
		}
	}
}

// wantLocks adds a goal for each lock that clients kept requesting for at least bound. A lock that
// was requested only near the end need not have been granted. It returns the time of each lock's
// first request after healing.
func (x *goalSet) wantLocks(h *history.History, healed, bound int64) (asked map[string]int64) {
	asked = map[string]int64{}
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.F != history.Acquire || op.Begin < healed {
			continue
		}
		if _, ok := asked[op.Lock]; !ok {
			asked[op.Lock] = op.Begin
		}
		if op.End != history.Never && op.End >= asked[op.Lock]+bound {
			x.want(goal{lock: op.Lock})
		}
	}
	return asked
}

// wantWatchMessages adds a watch message goal for each initial server that is still in the cluster.
// Each of those has a dedicated watcher.
func (x *goalSet) wantWatchMessages(h *history.History, healed int64) {
	if len(h.Watches) > 0 {
		x.want(goal{f: watchMessage})
	}
	named := false // whether the streams record their server
	for i := range h.Watches {
		w := &h.Watches[i]
		if w.V.What != history.WatchEvent && w.V.What != history.WatchMark {
			continue
		}
		named = named || w.V.Server != ""
		if w.At >= healed {
			x.reached(goal{f: watchMessage}, w.At)
			x.reached(goal{f: watchMessage, server: w.V.Server}, w.At)
		}
	}
	for _, s := range h.FinalServers() {
		if named && slices.Contains(h.Run.Servers, s) {
			x.want(goal{f: watchMessage, server: s})
		}
	}
}

// observeOnDemand records the on-demand activations that started after healing.
func (x *goalSet) observeOnDemand(h *history.History, healed int64) {
	asked, known := map[string]bool{"": true}, map[string]bool{}
	for i := range h.Ops {
		asked[h.Ops[i].Identity] = true
	}
	for i := range h.Holds { // one activation can have several consecutive holds
		b := &h.Holds[i].V
		onDemand := !asked[b.Identity] && !history.IsCounter(b.Identity) && !history.IsChat(b.Identity)
		if of := epochKey(b.Identity, b.Epoch); onDemand && !known[of] {
			known[of] = true
			if b.From >= healed {
				x.reached(goal{f: onDemandActivation}, b.From)
			}
		}
	}
}

// checkOwnersActive verifies that each placement in the final reads has an owner that held it,
// under that epoch, at or after the time of the read.
func checkOwnersActive(h *history.History, f *findings) {
	last := map[string]int64{}
	for i := range h.Holds {
		x := &h.Holds[i].V
		of := epochKey(x.Identity, x.Epoch)
		last[of] = max(last[of], x.To)
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		if epoch, absent, informative := observation(op); op.Final && informative && !absent {
			f.checked++
			if last[epochKey(op.Identity, epoch)] < op.Begin {
				f.violation(op.Identity, op.Begin, op.End, opNumbers(op),
					"the final read shows it settled on %s under epoch %d, but that member is not running it",
					op.Answer.Member, epoch)
			}
		}
	}
}

// checkGaps verifies that the time between two acknowledged changes stays within bound, until the
// first fault that is not orderly.
func checkGaps(h *history.History, bound int64, f *findings) {
	end := min(h.Last, firstFault(h, func(x *history.Fault) bool { return !x.Orderly }))
	if t, ok := phaseStart(h, history.PhaseTeardown); ok {
		end = min(end, t)
	}
	var times []int64
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Outcome == history.OutcomeOK && op.F.Changes() && op.End <= end {
			times = append(times, op.End)
		}
	}
	slices.Sort(times)
	for i := 1; i < len(times); i++ {
		f.checked++
		if gap := times[i] - times[i-1]; gap > bound {
			f.timingViolation(h, "", times[i-1], times[i],
				"no change was acknowledged for %s although there was no disruptive fault; the limit is %s",
				formatTime(gap), formatTime(bound))
		}
	}
}
