package check

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// This file checks linearizability with porcupine, one identity at a time. The model treats epochs
// as opaque values: an identity is either absent or settled under some epoch.
//
// State changes that no client observed are added as synthetic operations, each with the narrowest
// interval in which it can have happened:
//   - A creation is added for an epoch that no Place reported as created. A Place or Move with an
//     unknown outcome may have created it, so the interval runs from the earliest such call to the
//     first result that has the epoch. A Place that returned another epoch may also have created
//     it, but not after it returned.
//   - An end is added for every epoch. Its interval is open-ended and starts at the first possible
//     cause: a Remove, a Move, a lost lease or any fault. If there is no cause, the epoch cannot
//     end.

// identityOp is an operation in the model of an identity.
type identityOp struct {
	kind  identityOpKind
	epoch uint64
	op    *history.Op // nil for a synthetic operation
}

type identityOpKind uint8

const (
	opRead    identityOpKind = iota // requires the epoch, or absence if the epoch is zero
	opCreate                        // from absent to the epoch
	opEnd                           // from the epoch to absent
	opReadNot                       // requires any state but the epoch
)

// identityModel is the sequential specification of an identity. The state is its epoch, or zero if
// it is absent.
var identityModel = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		s, a := state.(uint64), input.(identityOp)
		switch a.kind {
		case opRead:
			return s == a.epoch, s
		case opCreate:
			return s == 0, a.epoch
		case opEnd:
			return s == a.epoch, uint64(0)
		}
		return s != a.epoch, s
	},
	Hash: func(state any) uint64 { return state.(uint64) },
	DescribeOperation: func(input, _ any) string {
		a := input.(identityOp)
		if a.op != nil {
			return string(a.op.F) + ": " + describeResult(a.op)
		}
		if a.kind == opCreate {
			return "epoch " + formatUint(a.epoch) + " created by a call with an unknown outcome"
		}
		return "epoch " + formatUint(a.epoch) + " ended"
	},
	DescribeState: func(state any) string {
		if e := state.(uint64); e != 0 {
			return "epoch " + formatUint(e)
		}
		return "absent"
	},
}

// Partition holds the operations on one identity or lock, and their model, as input for porcupine.
type Partition struct {
	Name  string
	Model porcupine.Model
	Ops   []porcupine.Operation
}

// firstDisruption returns the earliest time at which a placement or lock may end without a client's
// request, or math.MaxInt64 if there is none.
func firstDisruption(h *history.History) int64 {
	first := firstFault(h, func(*history.Fault) bool { return true })
	for _, p := range h.Processes {
		if p.V.What != history.ProcessStart && p.V.What != history.ProcessReady && p.V.What != history.ProcessGoOn {
			first = min(first, p.At)
			break
		}
	}
	for _, x := range h.Holds {
		if x.V.Ended && x.V.Why == history.Lost {
			first = min(first, x.V.To)
		}
	}
	return first
}

// epochInfo summarizes the results that contain one epoch.
type epochInfo struct {
	epoch      uint64
	begin, end int64 // the earliest invocation and the earliest result
	created    bool
	first      *history.Op // the operation that completed first
}

// identityPartition converts the operations on one identity. It calls report for each epoch that no
// call can have created.
func identityPartition(name string, list []*history.Op, fault int64, report func(e *epochInfo)) Partition {
	p := Partition{Name: name, Model: identityModel}
	add := func(a identityOp, client string, begin, end int64) {
		p.Ops = append(p.Ops, porcupine.Operation{Input: a, Call: begin, Return: end, Metadata: client})
	}
	seen := map[uint64]*epochInfo{}
	removal := fault
	var creatorBegins []int64 // invocation times of the calls that may have created an epoch
	var creatorEnds []int64   // latest time at which that call, or an earlier one, may have done so
	for _, op := range list { // sorted by Begin
		if mayHaveEnded(op) {
			removal = min(removal, op.Begin)
		}
		// The client library retries. A Place that found an existing placement may therefore have
		// created that one, or an earlier one, in an attempt whose response was lost.
		found := op.F == history.Place && op.Outcome == history.OutcomeOK && !op.Answer.Created
		mayHaveMoved := op.F == history.Move && (op.Outcome == history.OutcomeOK || mayHaveApplied(op))
		mayHavePlaced := op.F == history.Place && mayHaveSettled(op)
		if found || mayHaveMoved || mayHavePlaced {
			end := int64(history.Never)
			if found {
				end = op.End
			}
			if len(creatorEnds) > 0 {
				end = max(end, creatorEnds[len(creatorEnds)-1])
			}
			creatorBegins, creatorEnds = append(creatorBegins, op.Begin), append(creatorEnds, end)
		}
		epoch, none, informative := observation(op)
		switch {
		case op.F == history.Remove && op.Outcome == history.OutcomeOK && op.Answer.Epoch != 0:
			add(identityOp{opReadNot, op.Answer.Epoch, op}, op.Client, op.Begin, op.End)
		case foundNothing(op) && op.Epoch != 0:
			add(identityOp{opReadNot, op.Epoch, op}, op.Client, op.Begin, op.End)
		case op.F == history.Remove && op.Outcome == history.OutcomeOK && op.Epoch == 0:
			add(identityOp{opRead, 0, op}, op.Client, op.Begin, op.End)
		case !informative:
		case none:
			add(identityOp{opRead, 0, op}, op.Client, op.Begin, op.End)
		default:
			s := seen[epoch]
			if s == nil {
				s = &epochInfo{epoch: epoch, begin: op.Begin, end: op.End, first: op}
				seen[epoch] = s
			}
			if op.End < s.end {
				s.end, s.first = op.End, op
			}
			if op.F == history.Place && op.Answer.Created {
				s.created = true
				add(identityOp{opCreate, epoch, op}, op.Client, op.Begin, op.End)
			} else {
				add(identityOp{opRead, epoch, op}, op.Client, op.Begin, op.End)
			}
		}
	}
	epochs := make([]*epochInfo, 0, len(seen))
	for _, s := range seen { // any order
		epochs = append(epochs, s)
	}
	slices.SortFunc(epochs, func(a, b *epochInfo) int { return cmp.Or(cmp.Compare(a.end, b.end), cmp.Compare(a.epoch, b.epoch)) })
	orphans := 0
	for _, s := range epochs {
		if s.created {
			continue
		}
		// Each epoch without a known creator, this one and the earlier ones, needs its own
		// candidate call.
		orphans++
		if n, _ := slices.BinarySearch(creatorBegins, s.end+1); n < orphans {
			report(s)
			add(identityOp{opCreate, s.epoch, nil}, "", s.begin, s.end) // let the search look for other violations
		} else {
			add(identityOp{opCreate, s.epoch, nil}, "", min(creatorBegins[0], s.end), min(s.end, creatorEnds[n-1]))
		}
	}
	if removal == math.MaxInt64 {
		return p
	}
	for _, s := range epochs {
		add(identityOp{opEnd, s.epoch, nil}, "", max(removal, s.begin), history.Never)
	}
	return p
}

func checkLinearizable(h *history.History, o *Options, f *findings) {
	names, by := byIdentity(h)
	fault := firstDisruption(h)
	var parts []Partition
	for _, name := range names {
		p := identityPartition(name, by[name], fault, func(s *epochInfo) {
			f.violation(name, s.first.Begin, s.first.End, opNumbers(s.first),
				"epoch %d has no creator: no call that could have placed it was invoked before it was read at %s",
				s.epoch, formatTime(s.end))
		})
		if len(p.Ops) > 0 {
			parts = append(parts, p)
		}
	}
	checkPartitions(parts, o, f)
}

// checkPartitions runs porcupine on the partitions, up to GOMAXPROCS at a time.
func checkPartitions(parts []Partition, o *Options, f *findings) {
	results := make([]porcupine.CheckResult, len(parts))
	var wg sync.WaitGroup
	sem := make(chan struct{}, runtime.GOMAXPROCS(0))
	for i := range parts {
		sem <- struct{}{}
		wg.Go(func() {
			results[i] = porcupine.CheckOperationsTimeout(parts[i].Model, parts[i].Ops, o.Search)
			<-sem
		})
	}
	wg.Wait()
	for i, r := range results {
		f.checked += len(parts[i].Ops)
		switch r {
		case porcupine.Unknown:
			f.unknown("the linearizability search over the %d operations on %s timed out after %v",
				len(parts[i].Ops), parts[i].Name, o.Search)
		case porcupine.Illegal:
			reportNonLinearizable(parts[i], o.Search, f)
		}
	}
}

// reportNonLinearizable shrinks a partition that is not linearizable, within the time limit, and
// reports the violation.
func reportNonLinearizable(p Partition, within time.Duration, f *findings) {
	p.Ops = shrink(p, time.Now().Add(within))
	var seen []uint64
	var list []*history.Op
	from, to := int64(math.MaxInt64), int64(0)
	for _, x := range p.Ops {
		if op := opOf(x.Input); op != nil {
			seen, list = append(seen, op.Op), append(list, op)
			from, to = min(from, op.Begin), max(to, op.End)
		}
	}
	slices.SortFunc(list, func(a, b *history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	var lines []string
	for _, op := range list[:min(len(list), describedOpsMax)] {
		lines = append(lines, fmt.Sprintf("%s by %s from %s to %s: %s",
			op.F, op.Client, formatTime(op.Begin), formatTime(op.End), describeResult(op)))
	}
	f.violation(p.Name, from, to, seen, "%d operations are not linearizable: %s", len(seen), strings.Join(lines, "; "))
}

// describedOpsMax limits the number of operations that a message lists.
const describedOpsMax = 6

// opOf returns the history operation behind a porcupine input, or nil if the input is synthetic.
func opOf(input any) *history.Op {
	switch a := input.(type) {
	case identityOp:
		return a.op
	case lockOp:
		return a.op
	}
	return nil
}

// isRead reports whether an operation leaves the model's state unchanged. Dropping such an
// operation cannot create a violation.
func isRead(input any) bool {
	switch a := input.(type) {
	case identityOp:
		return a.kind == opRead || a.kind == opReadNot
	case lockOp:
		return a.kind == lockRead
	}
	return false
}

// shrink returns a subset of the operations that is still not linearizable. It first finds the
// shortest such prefix in time, then drops reads in ever smaller chunks, and finally drops whole
// epochs.
func shrink(p Partition, deadline time.Time) []porcupine.Operation {
	illegal := func(ops []porcupine.Operation) bool {
		left := time.Until(deadline)
		return left > 0 && porcupine.CheckOperationsTimeout(p.Model, ops, left) == porcupine.Illegal
	}
	list := slices.Clone(p.Ops)
	slices.SortStableFunc(list, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	// prefix returns the history up to time ts. An operation still in progress at ts is dropped if it
	// is a read or creates an epoch that was not yet read. Otherwise it becomes open-ended.
	prefix := func(ts int64) []porcupine.Operation {
		var kept []porcupine.Operation
		seen := epochsReadBy(list, ts)
		for _, x := range list {
			switch {
			case x.Call > ts || (x.Return > ts && (isRead(x.Input) || createsUnread(x.Input, seen))):
				continue
			case x.Return > ts:
				x.Return = history.Never
			}
			kept = append(kept, x)
		}
		return dropOrphanEnds(kept)
	}
	times := make([]int64, 0, len(list))
	for _, x := range list {
		times = append(times, x.Return)
	}
	slices.Sort(times)
	i, _ := slices.BinarySearchFunc(times, true, func(ts int64, _ bool) int {
		if illegal(prefix(ts)) {
			return 1
		}
		return -1
	})
	if i < len(times) {
		list = prefix(times[i])
	}
	if len(list) > shrinkMax {
		return list
	}
	for chunk := max(1, len(list)/2); chunk > 0; chunk /= 2 {
		for at := 0; at < len(list); {
			kept := slices.Clone(list[:at])
			end := min(at+chunk, len(list))
			for _, x := range list[at:end] {
				if !isRead(x.Input) {
					kept = append(kept, x)
				}
			}
			kept = append(kept, list[end:]...)
			if len(kept) < len(list) && illegal(kept) {
				list = kept
			} else {
				at = end
			}
		}
	}
	return dropEpochs(list, illegal)
}

// epochsReadBy returns the epochs that reads had returned by time ts.
func epochsReadBy(list []porcupine.Operation, ts int64) map[uint64]bool {
	seen := map[uint64]bool{}
	for _, x := range list {
		if a, ok := x.Input.(identityOp); ok && a.kind == opRead && x.Return <= ts {
			seen[a.epoch] = true
		}
	}
	return seen
}

// createsUnread reports whether an operation creates an epoch that is not in seen.
func createsUnread(input any, seen map[uint64]bool) bool {
	a, ok := input.(identityOp)
	return ok && a.kind == opCreate && !seen[a.epoch]
}

// dropOrphanEnds drops the synthetic ends of epochs whose creation was dropped. They would make any
// history non-linearizable.
func dropOrphanEnds(list []porcupine.Operation) []porcupine.Operation {
	made := map[uint64]bool{}
	for _, x := range list {
		if a, ok := x.Input.(identityOp); ok && a.kind == opCreate {
			made[a.epoch] = true
		}
	}
	return slices.DeleteFunc(list, func(x porcupine.Operation) bool {
		a, ok := x.Input.(identityOp)
		return ok && a.kind == opEnd && !made[a.epoch]
	})
}

// shrinkMax is the number of operations above which shrink stops after the prefix step, because the
// other steps would take too long.
const shrinkMax = 2000

// epochOrToken returns the epoch or lock token that an operation refers to.
func epochOrToken(input any) uint64 {
	switch a := input.(type) {
	case identityOp:
		return a.epoch
	case lockOp:
		return a.token
	}
	return 0
}

// dropEpochs drops all operations on one epoch or token at a time, as long as the rest stays
// illegal.
func dropEpochs(list []porcupine.Operation, illegal func([]porcupine.Operation) bool) []porcupine.Operation {
	var subjects []uint64
	for _, x := range list {
		if s := epochOrToken(x.Input); !slices.Contains(subjects, s) {
			subjects = append(subjects, s)
		}
	}
	for _, s := range subjects {
		kept := slices.DeleteFunc(slices.Clone(list), func(x porcupine.Operation) bool { return epochOrToken(x.Input) == s })
		if len(kept) > 0 && illegal(kept) {
			list = kept
		}
	}
	return list
}
