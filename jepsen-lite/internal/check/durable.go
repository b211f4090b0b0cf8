package check

import (
	"fmt"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkDurable verifies the final reads, which run after all faults have healed. Every server must
// have served some. Each identity must have its last acknowledged placement or a newer one, unless
// something may have ended that placement: a Remove, Move or Free, a release by its member, or a
// disruption of its member.
func checkDurable(h *history.History, _ *Options, f *findings) {
	disruptions := memberDisruptions(h)
	gone := map[string]int64{} // epochKey to the time at which the member released it
	for i := range h.Holds {
		if x := &h.Holds[i].V; x.Identity != "" && x.Ended {
			gone[epochKey(x.Identity, x.Epoch)] = x.To
		}
	}
	names, by := byIdentity(h)
	served := map[string]bool{}
	asked := false
	for _, name := range names {
		var newest *history.Op // the acknowledged placement with the highest epoch
		var ends []*history.Op
		for _, op := range by[name] {
			asked = asked || op.Final
			if mayHaveEnded(op) {
				ends = append(ends, op)
			}
			e, _, ok := observation(op)
			if !ok || e == 0 || op.Final {
				continue
			}
			if newest == nil || e > newest.Answer.Epoch || (e == newest.Answer.Epoch && op.Answer.Created) {
				newest = op
			}
		}
		for _, op := range by[name] {
			if !op.Final || op.F != history.Lookup || op.Outcome != history.OutcomeOK || !isLinearizable(op) {
				continue
			}
			f.checked++
			served[op.Server] = true
			epoch, absent, informative := observation(op)
			if op.Answer.Phase == history.Unsettled { // no longer settled, which needs the same excuse as absent
				absent, informative = true, true
			}
			if newest == nil || !informative || op.Begin < newest.End || epoch >= newest.Answer.Epoch {
				continue
			}
			a := &newest.Answer
			left, released := gone[epochKey(name, a.Epoch)]
			ended := slices.ContainsFunc(ends, func(x *history.Op) bool { return x.Begin < op.End && !cannotHaveEnded(x, newest) })
			// If the call created the placement, its member was healthy at that time, so earlier
			// disruptions are no excuse. If the call only observed it, an earlier disruption may
			// still have ended it.
			disrupted := slices.ContainsFunc(disruptions[a.Member], func(at int64) bool {
				return (at >= newest.Begin || !a.Created) && at < op.End
			})
			excused := (released && left < op.End) || ended || disrupted
			if absent && (excused || lostLeaseBeforeHold(h, newest, op.End)) {
				continue
			}
			f.violation(name, newest.Begin, op.End, opNumbers(newest, op),
				"lost placement: %s was acknowledged at %s, but the final read on %s returned %s",
				describeResult(newest), formatTime(newest.End), servedBy(op), describeResult(op))
		}
	}
	if h.End == nil || len(h.FinalServers()) == 0 || len(names) == 0 {
		return
	}
	for _, s := range h.FinalServers() {
		if !asked || !served[s] {
			f.unknown("%s served no final read", s)
		}
	}
}

// lostLeaseBeforeHold reports whether the owner that placed returned never acted for that placement,
// and joined again before a time. Only the end of a hold records a lost lease, so a hold of the later
// incarnation is then the member's only evidence. What the servers say of its expiry does not count.
func lostLeaseBeforeHold(h *history.History, placed *history.Op, before int64) bool {
	owner := &placed.Answer
	rejoined := false
	for i := range h.Holds {
		x := &h.Holds[i].V
		if x.Identity == placed.Identity && x.Epoch == owner.Epoch {
			return false
		}
		if x.Member == owner.Member && x.Incarnation > owner.Incarnation && x.From < before {
			rejoined = true
		}
	}
	return rejoined && owner.Incarnation != 0
}

// cannotHaveEnded reports whether op cannot have ended the placement that placed observed: op
// completed before placed was invoked, or it ended an earlier placement.
func cannotHaveEnded(op, placed *history.Op) bool {
	if op.Outcome != history.OutcomeOK {
		return false
	}
	switch epoch := op.Answer.Epoch; op.F {
	case history.Remove:
		return op.End < placed.Begin || (epoch != 0 && epoch < placed.Answer.Epoch)
	case history.Move:
		return op.End < placed.Begin || epoch <= placed.Answer.Epoch
	}
	return op.End < placed.Begin
}

func epochKey(identity string, epoch uint64) string { return fmt.Sprintf("%d %s", epoch, identity) }

func servedBy(op *history.Op) string {
	if op.Answer.Read != nil {
		return op.Answer.Read.Server
	}
	return op.Server
}

// memberDisruptions returns, for each member, the times of events that may end its placements: it
// was paused, killed or partitioned, or it lost its lease.
func memberDisruptions(h *history.History) map[string][]int64 {
	disruptions := map[string][]int64{}
	note := func(member string, at int64) {
		disruptions[member] = append(disruptions[member], at)
	}
	for _, x := range h.Faults {
		for _, t := range x.V.Targets {
			note(t, x.At)
		}
	}
	for _, p := range h.Processes {
		if p.V.Kind == "member" && !slices.Contains([]string{history.ProcessStart, history.ProcessReady, history.ProcessGoOn}, p.V.What) {
			note(p.V.Name, p.At)
		}
	}
	for _, x := range h.Holds {
		if x.V.Ended && x.V.Why == history.Lost {
			note(x.V.Member, x.V.To)
		}
	}
	return disruptions
}
