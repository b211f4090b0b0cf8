package check

import (
	"slices"
	"strings"

	"github.com/berth/berth/jepsen-lite/history"
)

// phase is when a phase begins, and ok whether it does.
func phase(h *history.History, name string) (begin int64, ok bool) {
	for _, p := range h.Phases {
		if p.V.Name == name {
			return p.At, true
		}
	}
	return 0, false
}

// checkProgress looks whether everything works again in time after everything has healed: each operation that the run is made
// of, each server, and whoever owns something. And that nobody is held up as long as everything is in order.
func checkProgress(h *history.History, _ *Options, f *finding) {
	healed, ok := phase(h, history.PhaseHealed)
	if bound := h.Run.Bounds.Progress; bound > 0 {
		if ok {
			progressAfter(h, healed, bound, f)
		} else {
			f.unknown("nothing says when everything had healed")
		}
	}
	if h.Run.Tier > 1 && slices.Contains(h.Run.Workload, WorkActivation) { // in tier 1 the run itself waits for that
		actedOn(h, f)
	}
	if bound := h.Run.Bounds.Gap; bound > 0 {
		gaps(h, bound, f)
	}
	if h.Run.Bounds == (history.Bounds{}) {
		f.looked++ // nothing is promised
	}
}

// goal is what must be seen again when everything has healed: an operation of a kind, an answer of a server, or its word for those who watch it, the holder
// of a lock, or something of a process: what a client asked for, or what a member or the holder of a lock held.
type goal struct {
	f                     history.F
	server, process, lock string
}

const (
	// word is what watchers have to be told again: an event, or a mark.
	word history.F = "word for watchers"
	// summoned is an activation that a member began by itself. No call of those is in a history: it is of what nobody has asked to be placed.
	summoned history.F = "activation on demand"
)

func (g goal) String() string {
	switch {
	case g.lock != "":
		return "holder of " + g.lock
	case g.f != "" && g.server != "":
		return string(g.f) + " of " + g.server
	case g.server != "":
		return "answer of " + g.server
	case g.process != "":
		return "sign of " + g.process + " at work"
	}
	return string(g.f)
}

// users are the processes of members and clients, and when each was started for the first time.
func users(h *history.History) (names []string, started map[string]int64) {
	started = map[string]int64{}
	for _, p := range h.Processes {
		if p.V.What == history.ProcessStart && (p.V.Kind == "member" || p.V.Kind == "client") && !slices.Contains(names, p.V.Name) {
			names, started[p.V.Name] = append(names, p.V.Name), p.At
		}
	}
	return names, started
}

// processOf is the process of a client or holder, by its name, which begins with that of the process: a1.2.1 is of a1. It is empty for none.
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

// goals are what must be seen again when everything has healed, and when each was seen first.
type goals struct {
	list  []goal
	first map[goal]int64
}

func (x *goals) want(g goal) {
	if !slices.Contains(x.list, g) {
		x.list = append(x.list, g)
	}
}

func (x *goals) seen(g goal, at int64) {
	if before, ok := x.first[g]; !ok || at < before {
		x.first[g] = at
	}
}

// progressAfter wants one operation of each kind that was ever asked for, one answer of each server, one sign of each other process, one word for
// watchers of each server, and a holder of each lock that is wanted, that begins at healed or later and ends within the bound. What begins later, as a process of
// another cluster, has its time from then on.
func progressAfter(h *history.History, healed, bound int64, f *finding) {
	processes, started := users(h)
	x := &goals{first: map[goal]int64{}}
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
			if !foundNothing(op) && (op.F != history.Place || op.Answer.Created) { // what changes nothing may go on when changes do not
				x.seen(goal{f: op.F}, op.End)
			}
			x.seen(goal{server: op.Server}, op.End)
			x.seen(goal{process: processOf(processes, op.Client)}, op.End)
		}
	}
	for i := range h.Holds {
		if b := &h.Holds[i].V; b.To >= healed {
			x.seen(goal{process: processOf(processes, b.Member)}, max(b.From, healed))
			x.seen(goal{lock: b.Lock}, max(b.From, healed))
		}
	}
	if slices.Contains(h.Run.Workload, WorkSummon) {
		x.want(goal{f: summoned})
		x.summonedAfter(h, healed)
	}
	asked := map[string]int64{}
	if h.Run.Tier != 1 { // in tier 1 locks have other names after a while, and there is one watcher, whose connection may take minutes to go on
		asked = x.wantLocks(h, healed, bound)
		x.wantWords(h, healed)
	}
	for _, g := range x.list {
		f.looked++
		begin := max(healed, started[g.process], asked[g.lock])
		switch end, seen := x.first[g]; {
		case !seen && h.Last < begin+bound:
			f.unknown("the run ended %s after everything had healed, before there was any %s", at(h.Last-healed), g)
		case !seen:
			f.bad(g.server, begin, h.Last, nil, "after everything had healed there was no %s", g)
		case end > begin+bound:
			f.bad(g.server, begin, end, nil, "%s took until %s after everything had healed, and has %s", g, at(end-begin), at(bound))
		}
	}
}

// wantLocks wants a holder of each lock that somebody waits for as long as the bound, and returns since when each is wanted. Who asks at the end alone may not have
// been given it.
func (x *goals) wantLocks(h *history.History, healed, bound int64) (asked map[string]int64) {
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

// wantWords wants a word for watchers of each server that the run began with: those have one each that watches them alone.
func (x *goals) wantWords(h *history.History, healed int64) {
	if len(h.Watches) > 0 {
		x.want(goal{f: word})
	}
	named := false // streams say who serves them
	for i := range h.Watches {
		w := &h.Watches[i]
		if w.V.What != history.WatchEvent && w.V.What != history.WatchMark {
			continue
		}
		if named = named || w.V.Server != ""; w.At >= healed {
			x.seen(goal{f: word}, w.At)
			x.seen(goal{f: word, server: w.V.Server}, w.At)
		}
	}
	for _, s := range h.FinalServers() {
		if named && slices.Contains(h.Run.Servers, s) {
			x.want(goal{f: word, server: s})
		}
	}
}

// summonedAfter looks for activations that members began by themselves when everything had healed.
func (x *goals) summonedAfter(h *history.History, healed int64) {
	asked, known := map[string]bool{"": true}, map[string]bool{}
	for i := range h.Ops {
		asked[h.Ops[i].Identity] = true
	}
	for i := range h.Holds { // of one activation there may be several, one after the other
		b := &h.Holds[i].V
		if of := epochOf(b.Identity, b.Epoch); !asked[b.Identity] && !known[of] {
			if known[of] = true; b.From >= healed {
				x.seen(goal{f: summoned}, b.From)
			}
		}
	}
}

// actedOn wants that what is settled in the end is acted on by its owner, under that epoch, when that is looked up or later.
func actedOn(h *history.History, f *finding) {
	last := map[string]int64{}
	for i := range h.Holds {
		x := &h.Holds[i].V
		of := epochOf(x.Identity, x.Epoch)
		last[of] = max(last[of], x.To)
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		if epoch, absent, says := saw(op); op.Final && says && !absent {
			f.looked++
			if last[epochOf(op.Identity, epoch)] < op.Begin {
				f.bad(op.Identity, op.Begin, op.End, ops(op), "in the end it is settled on %s under epoch %d, and nobody acts on it", op.Answer.Member, epoch)
			}
		}
	}
}

// gaps looks at the time between two changes that were acknowledged, from the first one to the first fault that is not orderly.
func gaps(h *history.History, bound int64, f *finding) {
	end := min(h.Last, firstFault(h, func(x *history.Fault) bool { return !x.Orderly }))
	if t, ok := phase(h, history.PhaseTeardown); ok {
		end = min(end, t)
	}
	var moments []int64
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Outcome == history.OutcomeOK && op.F.Changes() && op.End <= end {
			moments = append(moments, op.End)
		}
	}
	slices.Sort(moments)
	for i := 1; i < len(moments); i++ {
		f.looked++
		if gap := moments[i] - moments[i-1]; gap > bound {
			f.bad("", moments[i-1], moments[i], nil, "everything was in order, and nothing was acknowledged for %s, where at most %s are allowed", at(gap), at(bound))
		}
	}
}
