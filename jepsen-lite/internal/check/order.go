package check

import (
	"cmp"
	"container/heap"
	"maps"
	"math"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/placement"
)

// This file checks real-time order in O(n log n), using epochs.
//
// An identity alternates between absent and settled, with increasing epochs. These states are
// numbered as positions: 0 is absent, 1 is the first epoch, 2 is absent after it, 3 is the second
// epoch, and so on. Each result allows some positions. The history is valid if every operation can
// take a position no lower than that of any operation that completed before it was invoked. The
// check visits operations in invocation order and gives each the lowest such position. This greedy
// sweep finds a valid assignment whenever one exists.
//
// The check trusts the order of epochs. checkLinearizable does not, which is why both exist.

// isLinearizable reports whether op was requested at a level that guarantees linearizability.
func isLinearizable(op *history.Op) bool { return op.Level != history.Stale }

// byIdentity groups operations by identity, in invocation order. It also returns the sorted
// identities.
func byIdentity(h *history.History) (names []string, by map[string][]*history.Op) {
	by = map[string][]*history.Op{}
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Identity != "" {
			by[op.Identity] = append(by[op.Identity], op)
		}
	}
	return slices.Sorted(maps.Keys(by)), by
}

// observation returns what op's result shows about its identity: the epoch under which it is
// settled, or that it is absent. informative is false if the result shows neither.
func observation(op *history.Op) (epoch uint64, absent, informative bool) {
	if op.Outcome != history.OutcomeOK || !isLinearizable(op) {
		return 0, false, false
	}
	switch a := &op.Answer; op.F {
	case history.Place, history.Lookup, history.Move:
		switch a.Phase {
		case history.Settled:
			return a.Epoch, false, true
		case history.Absent:
			return 0, true, op.F == history.Lookup
		}
	}
	return 0, false, false
}

// epochList is the observed epochs of one identity, in ascending order.
type epochList []uint64

func epochsOf(list []*history.Op) epochList {
	seen := map[uint64]bool{}
	for _, op := range list {
		if e, _, ok := observation(op); ok && e != 0 {
			seen[e] = true
		}
	}
	return slices.Sorted(maps.Keys(seen))
}

// settled returns the position of an observed epoch.
func (v epochList) settled(epoch uint64) int {
	i, _ := slices.BinarySearch(v, epoch)
	return 2*i + 1
}

// after returns the first position at which epoch and all lower epochs have ended.
func (v epochList) after(epoch uint64) int {
	i, found := slices.BinarySearch(v, epoch)
	if found {
		i++
	}
	return 2 * i
}

// absentAt returns the first position at or after low, if there is one, of an absence observed at a
// log index: after all epochs created up to that index. The last of them may be an offer's, and be
// committed later. seenAt decides that: it has a log index at which each epoch was settled.
func (v epochList) absentAt(index uint64, low int, seenAt map[uint64]uint64) (position int, known bool) {
	// An epoch's offset is a log index only in the first generation, which has no base offset.
	laterGeneration := len(v) > 0 && placement.Epoch(v[len(v)-1]).Generation() != 0
	if laterGeneration || index >= placement.GenerationIndexes {
		return 0, false
	}
	position = v.after(uint64(placement.MakeEpoch(0, index, placement.BatchCommandsMax-1)))
	if position == 0 {
		return 0, true
	}
	if at, seen := seenAt[v[position/2-1]]; at > index || (!seen && low <= position-2) {
		position -= 2
	}
	return position, true
}

// earliestPosition returns the first position at or after low that op's result allows. ok reports
// whether there is one, and informative whether the result constrains the position at all.
func (v epochList) earliestPosition(op *history.Op, low int, seenAt map[uint64]uint64) (position int, informative, ok bool) {
	if op.F == history.Remove {
		if foundNothing(op) && op.Epoch != 0 { // the named placement has ended
			return max(low, v.after(op.Epoch)), true, true
		}
		if op.Outcome != history.OutcomeOK || (op.Answer.Epoch == 0 && op.Epoch != 0) {
			return 0, false, true
		}
		if op.Answer.Epoch == 0 { // the identity was absent at some point
			return (low + 1) / 2 * 2, true, true
		}
		return max(low, v.after(op.Answer.Epoch)), true, true
	}
	epoch, absent, informative := observation(op)
	switch {
	case !informative:
		return 0, false, true
	case !absent:
		p := v.settled(epoch)
		if op.F == history.Place && op.Answer.Created {
			return p, true, low < p // a placement cannot be observed before the call that creates it
		}
		return p, true, low <= p
	}
	if op.Answer.Read != nil {
		if p, known := v.absentAt(op.Answer.Read.Index, low, seenAt); known {
			return p, true, low <= p
		}
	}
	return (low + 1) / 2 * 2, true, true
}

// completionHeap is a min-heap of positioned operations, ordered by completion time.
type completionHeap []positionedOp

type positionedOp struct {
	op       *history.Op
	position int
}

func (e completionHeap) Len() int           { return len(e) }
func (e completionHeap) Less(i, j int) bool { return e[i].op.End < e[j].op.End }
func (e completionHeap) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *completionHeap) Push(x any)        { *e = append(*e, x.(positionedOp)) }
func (e *completionHeap) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func checkOrder(h *history.History, _ *Options, f *findings) {
	names, by := byIdentity(h)
	for _, name := range names {
		checkIdentityOrder(name, by[name], f)
	}
}

func checkIdentityOrder(name string, list []*history.Op, f *findings) {
	v := epochsOf(list)
	var done completionHeap
	low := positionedOp{position: math.MinInt}
	made := map[uint64]*history.Op{}  // by epoch: the Place that reported creating it
	first := map[uint64]*history.Op{} // by epoch: the first operation that returned it
	seenAt := map[uint64]uint64{}     // by epoch: the log index of that operation, if it has one
	for _, op := range list {
		if e, _, informative := observation(op); informative && e != 0 && (first[e] == nil || op.End < first[e].End) {
			first[e] = op
			if op.Answer.Read != nil {
				seenAt[e] = op.Answer.Read.Index
			}
		}
	}
	for _, op := range list { // sorted by Begin
		if op.F == history.Place && op.Outcome == history.OutcomeOK && op.Answer.Created {
			if other := made[op.Answer.Epoch]; other != nil {
				f.violation(name, other.Begin, op.End, opNumbers(other, op),
					"%s and %s both reported creating the placement with epoch %d",
					other.Client, op.Client, op.Answer.Epoch)
			}
			made[op.Answer.Epoch] = op
		}
		missedTarget := op.F == history.Move && op.To != "" && op.Answer.Member != op.To
		if e, _, informative := observation(op); informative && missedTarget && first[e].End < op.Begin {
			f.violation(name, first[e].Begin, op.End, opNumbers(first[e], op),
				"a move to %s was acknowledged, but the identity is still %s", op.To, describeResult(op))
		}
		for len(done) > 0 && done[0].op.End < op.Begin {
			if p := heap.Pop(&done).(positionedOp); p.position > low.position {
				low = p
			}
		}
		position, informative, ok := v.earliestPosition(op, max(low.position, 0), seenAt)
		if !informative {
			continue
		}
		f.checked++
		if !ok && low.op != nil {
			f.violation(name, low.op.Begin, op.End, opNumbers(low.op, op),
				"stale result: %s completed at %s with %s, but a later %s, invoked at %s, returned %s",
				low.op.F, formatTime(low.op.End), describeResult(low.op), op.F, formatTime(op.Begin), describeResult(op))
			continue
		}
		heap.Push(&done, positionedOp{op, position})
	}
}

// describeResult formats op's result for a message.
func describeResult(op *history.Op) string {
	a := &op.Answer
	switch {
	case op.Outcome != history.OutcomeOK:
		return cmp.Or(a.Reason, op.Outcome.String())
	case a.Phase == history.Settled:
		return "settled on " + a.Member + " under epoch " + formatUint(a.Epoch)
	case op.F == history.Remove:
		return "epoch " + formatUint(a.Epoch) + " removed"
	case a.Token != 0:
		return "token " + formatUint(a.Token)
	}
	return cmp.Or(a.Phase, "ok")
}
