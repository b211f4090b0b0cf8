package check

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// checkLog compares every result that has a log index with the committed log at that index. Results
// of lock acquisitions and releases have no index. If the run completed, they are compared with the
// end of the log.
func checkLog(h *history.History, o *Options, f *findings) {
	t := o.Log
	switch {
	case errors.Is(o.LogErr, replay.ErrBadLog):
		f.unknown("%v", o.LogErr)
	case o.LogErr != nil:
		f.violation("", 0, h.Last, nil, "%v", o.LogErr)
	}
	if t == nil {
		return
	}
	known := func(index uint64) bool {
		if index+1 >= t.First && index <= t.Last {
			return true
		}
		f.unknown("a result has index %d, but the copied log covers only %d to %d", index, t.First, t.Last)
		return false
	}
	ended := h.End != nil && h.End.V.Error == "" && t.First == 1
	for i := range h.Ops {
		op := &h.Ops[i]
		index := t.Last
		if read := op.Answer.Read; read != nil {
			index = read.Index
		} else if op.Lock == "" || !ended {
			continue
		}
		if op.Outcome != history.OutcomeOK || !known(index) {
			continue
		}
		f.checked++
		if what := logMismatch(t, op, index); what != "" {
			f.violation(op.Identity+op.Lock, op.Begin, op.End, opNumbers(op),
				"%s of %s returned %s at index %d, but the log has %s",
				op.F, op.Identity+op.Lock, describeResult(op), index, what)
		}
	}
	if ended {
		checkUnreportedGrants(h, t, f)
	}
	for i := range h.Digests {
		d := &h.Digests[i]
		f.checked++
		switch want, ok := t.DigestAt(d.V.Index); {
		case ok && want != d.V.Digest:
			f.violation(d.V.Server, d.At, d.At, nil,
				"%s has digest %s at index %d, but replaying the log gives %s",
				d.V.Server, d.V.Digest, d.V.Index, want)
		case !ok && d.V.Index >= t.First && d.V.Index <= t.Last:
			f.violation(d.V.Server, d.At, d.At, nil,
				"%s applied a command at index %d, but the log has no command there", d.V.Server, d.V.Index)
		}
	}
}

// checkUnreportedGrants finds locks that the log granted to a session although all of its Acquire
// calls were rejected. The session would never release such a lock.
func checkUnreportedGrants(h *history.History, t *replay.Timeline, f *findings) {
	type claimKey struct {
		session uint64
		lock    string
	}
	calls, reported := map[claimKey][]*history.Op{}, map[uint64]bool{}
	unknown, lost := map[claimKey]int{}, map[claimKey]int{} // calls that can each explain one grant
	for i := range h.Ops {
		if op := &h.Ops[i]; op.F == history.Acquire {
			by := claimKey{op.Session, op.Lock}
			calls[by] = append(calls[by], op)
			reported[op.Answer.Token] = true
			switch {
			case op.Outcome == history.OutcomeUnknown:
				unknown[by]++
			case op.Outcome == history.OutcomeFail && mayHaveApplied(op):
				lost[by]++
			}
		}
	}
	for _, token := range slices.Sorted(maps.Keys(t.Claims)) {
		c := t.Claims[token]
		by := claimKey{c.Session, c.Lock}
		list := calls[by]
		switch {
		case c.Held == 0 || reported[token] || len(list) == 0:
		case c.Lost != 0 && lost[by] > 0:
			lost[by]--
		case unknown[by] > 0:
			unknown[by]--
		default:
			f.violation(c.Lock, list[0].Begin, list[len(list)-1].End, opNumbers(list...),
				"session %d was granted %s at index %d with token %d, but no call reported that",
				c.Session, c.Lock, c.Held, token)
		}
	}
}

// logMismatch returns what the log has at index if that contradicts op's result, and otherwise "".
func logMismatch(t *replay.Timeline, op *history.Op, index uint64) string {
	a := &op.Answer
	switch op.F {
	case history.Place, history.Lookup, history.Move:
		v := t.At(op.Identity, index)
		epoch, absent, informative := a.Epoch, a.Phase == history.Absent, a.Phase == history.Settled || a.Phase == history.Absent
		sameOwner := v.Member == a.Member && (a.Incarnation == 0 || v.Incarnation == a.Incarnation)
		switch {
		case !informative:
		case absent && v.Phase == placement.Absent:
		case !absent && v.Phase == placement.Settled && v.Epoch == epoch && sameOwner:
		case v.Phase == placement.Settled || v.Phase == placement.Pending:
			return v.Phase.String() + " on " + v.Member +
				", incarnation " + formatUint(v.Incarnation) + ", under epoch " + formatUint(v.Epoch)
		default:
			return v.Phase.String()
		}
	case history.Remove:
		if v := t.At(op.Identity, index); a.Epoch != 0 && v.Epoch == a.Epoch && v.Phase != placement.Absent {
			return v.Phase.String() + " under that epoch"
		}
	case history.Acquire:
		c := t.Claims[a.Token]
		switch {
		case !a.Held:
		case c == nil || c.Lock != op.Lock:
			return "no such claim"
		case c.Held == 0 || c.Held > index:
			return "the claim still waiting"
		case a.Read != nil && c.Ended != 0 && c.Ended <= index:
			return "the claim already ended"
		}
	case history.Release:
		if c := t.Claims[op.Token]; op.Token != 0 && (c == nil || c.Ended == 0 || c.Ended > index) {
			return "the lock still held"
		}
	case history.Export:
		if want, ok := t.DigestAt(index); ok && a.Digest != "" && want != a.Digest {
			return "digest " + want
		}
	}
	return ""
}

// checkRequests compares requests with the committed log. It reports:
//   - a request that was applied twice, after its result, or although every attempt was rejected;
//   - an acknowledged change that is missing from the log;
//   - a placement that no recorded request caused, as when a client retries with a new request ID;
//   - a Remove or Move that affected another epoch than the one it named.
func checkRequests(h *history.History, o *Options, f *findings) {
	if o.Log == nil {
		return
	}
	attempts := map[string][]*history.Op{}
	placedIdentities := map[string]bool{} // identities that a recorded Place refers to
	unnamed := false                      // some Place has no recorded request ID
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Request != "" {
			attempts[replay.CallOf(op.Request)] = append(attempts[replay.CallOf(op.Request)], op)
		}
		if op.F == history.Place {
			placedIdentities[op.Identity], unnamed = true, unnamed || op.Request == ""
		}
	}
	appliedByCall := map[string][]replay.Carried{}
	for _, request := range slices.Sorted(maps.Keys(o.Log.Requests)) {
		appliedByCall[replay.CallOf(request)] = append(appliedByCall[replay.CallOf(request)], o.Log.Requests[request]...)
		if !unnamed {
			for _, c := range o.Log.Requests[request] {
				if placedIdentities[c.Placed] && attempts[replay.CallOf(request)] == nil {
					f.violation(c.Placed, 0, h.Last, nil,
						"%s was placed at index %d by request %s, which no client sent",
						c.Placed, c.Index, request)
				}
			}
		}
	}
	if !unnamed {
		for _, c := range o.Log.Unasked {
			if placedIdentities[c.Placed] {
				f.violation(c.Placed, 0, h.Last, nil, "%s was placed again at index %d without a request", c.Placed, c.Index)
			}
		}
	}
	for _, call := range slices.Sorted(maps.Keys(attempts)) {
		list, applied := attempts[call], appliedByCall[call]
		request := list[0].Request
		f.checked++
		last := slices.MaxFunc(list, func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
		if first, second, ok := appliedTwice(applied); ok {
			f.violation(list[0].Identity+list[0].Lock, list[0].Begin, last.End, opNumbers(list...),
				"request %s was applied twice, at indexes %d and %d", request, first, second)
		}
		endsPlacement := list[0].F == history.Remove || list[0].F == history.Move
		if epoch := list[0].Epoch; endsPlacement && epoch != 0 && len(applied) > 0 && applied[0].Asked != epoch {
			f.violation(list[0].Identity, list[0].Begin, last.End, opNumbers(list...),
				"%s named epoch %d, but at index %d it affected epoch %d",
				list[0].F, epoch, applied[0].Index, applied[0].Asked)
		}
		for _, op := range list {
			if i := slices.IndexFunc(applied, func(c replay.Carried) bool { return appliedAfterResult(op, c.Index) }); i >= 0 {
				f.violation(op.Identity+op.Lock, op.Begin, op.End, opNumbers(op),
					"%s had already returned when its request %s was applied at index %d",
					op.F, request, applied[i].Index)
			}
		}
		if i := slices.IndexFunc(list, func(op *history.Op) bool {
			return op.Outcome == history.OutcomeOK && (op.Answer.Created || op.Answer.Changed)
		}); i >= 0 && len(applied) == 0 {
			op := list[i]
			f.violation(op.Identity+op.Lock, op.Begin, op.End, opNumbers(op),
				"%s was acknowledged, but its request %s is not in the log", op.F, request)
		}
		refused := !slices.ContainsFunc(list, func(op *history.Op) bool { return op.Outcome == history.OutcomeOK || mayHaveApplied(op) })
		if refused && len(applied) > 0 {
			f.violation(list[0].Identity+list[0].Lock, list[0].Begin, last.End, opNumbers(list...),
				"request %s was rejected with %s, but was applied at index %d",
				request, last.Answer.Reason, applied[0].Index)
		}
		mayHavePlaced := func(op *history.Op) bool { return op.Outcome == history.OutcomeOK || mayHaveSettled(op) }
		if list[0].F == history.Place && !slices.ContainsFunc(list, mayHavePlaced) {
			for _, c := range applied {
				if index := o.Log.Settled(c); index != 0 {
					f.violation(c.Placed, list[0].Begin, last.End, opNumbers(list...),
						"place was rejected with %s, but the placement that it made at index %d settled at index %d",
						last.Answer.Reason, c.Index, index)
				}
			}
		}
	}
}

// appliedTwice returns two log indexes at which one call was applied. A Place may be applied again
// if its earlier placement was never confirmed.
func appliedTwice(applied []replay.Carried) (first, second uint64, ok bool) {
	applied = slices.SortedFunc(slices.Values(applied), func(a, b replay.Carried) int { return cmp.Compare(a.Index, b.Index) })
	for i := 1; i < len(applied); i++ {
		if !applied[i-1].Unconfirmed {
			return applied[i-1].Index, applied[i].Index, true
		}
	}
	return 0, 0, false
}

// appliedAfterResult reports whether op's result rules out that its request had been applied at
// index. If the log has it there anyway, a delayed attempt was applied after the call returned.
func appliedAfterResult(op *history.Op, index uint64) bool {
	answeredEarlier := op.Outcome == history.OutcomeOK && op.Answer.Read != nil && index > op.Answer.Read.Index
	return foundNothing(op) || answeredEarlier
}
