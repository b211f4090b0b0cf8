package check

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/replay"
	"github.com/berth/berth/placement"
)

// checkLog holds every answer that names a log index against what the committed log says there. Who was given a lock, or gave one back, names none: in the
// end the log has that, when the run came to its end.
func checkLog(h *history.History, o *Options, f *finding) {
	t := o.Log
	switch {
	case errors.Is(o.LogErr, replay.ErrBadLog):
		f.unknown("%v", o.LogErr)
	case o.LogErr != nil:
		f.bad("", 0, h.Last, nil, "%v", o.LogErr)
	}
	if t == nil {
		return
	}
	known := func(index uint64) bool {
		if index+1 >= t.First && index <= t.Last {
			return true
		}
		f.unknown("an answer is of index %d, and the log that was copied has %d to %d", index, t.First, t.Last)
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
		f.looked++
		if what := againstLog(t, op, index); what != "" {
			f.bad(op.Identity+op.Lock, op.Begin, op.End, ops(op), "%s of %s answered %s at index %d, where the log says %s", op.F, op.Identity+op.Lock, described(op), index, what)
		}
	}
	if ended {
		untold(h, t, f)
	}
	for i := range h.Digests {
		d := &h.Digests[i]
		f.looked++
		switch want, ok := t.DigestAt(d.V.Index); {
		case ok && want != d.V.Digest:
			f.bad(d.V.Server, d.At, d.At, nil, "%s has the digest %s at index %d, and the log gives %s", d.V.Server, d.V.Digest, d.V.Index, want)
		case !ok && d.V.Index >= t.First && d.V.Index <= t.Last:
			f.bad(d.V.Server, d.At, d.At, nil, "%s has carried out a command at index %d, and the log has none there", d.V.Server, d.V.Index)
		}
	}
}

// untold looks for locks that were held of which nobody was told, though each call that asked for them was refused: then nobody gives them back.
func untold(h *history.History, t *replay.Timeline, f *finding) {
	type asking struct {
		session uint64
		lock    string
	}
	calls, told := map[asking][]*history.Op{}, map[uint64]bool{}
	unknown, lost := map[asking]int{}, map[asking]int{} // calls that may each have been given one lock
	for i := range h.Ops {
		if op := &h.Ops[i]; op.F == history.Acquire {
			by := asking{op.Session, op.Lock}
			calls[by] = append(calls[by], op)
			told[op.Answer.Token] = true
			switch {
			case op.Outcome == history.OutcomeUnknown:
				unknown[by]++
			case op.Outcome == history.OutcomeFail && mayHaveDone(op):
				lost[by]++
			}
		}
	}
	for _, token := range slices.Sorted(maps.Keys(t.Claims)) {
		c := t.Claims[token]
		by := asking{c.Session, c.Lock}
		list := calls[by]
		switch {
		case c.Held == 0 || told[token] || len(list) == 0:
		case c.Lost != 0 && lost[by] > 0:
			lost[by]--
		case unknown[by] > 0:
			unknown[by]--
		default:
			f.bad(c.Lock, list[0].Begin, list[len(list)-1].End, ops(list...), "session %d held %s from index %d on, under token %d, and nobody was told", c.Session, c.Lock, c.Held, token)
		}
	}
}

// againstLog is what the log says at an index when an answer says something else; empty when they agree.
func againstLog(t *replay.Timeline, op *history.Op, index uint64) string {
	a := &op.Answer
	switch op.F {
	case history.Place, history.Lookup, history.Move:
		v := t.At(op.Identity, index)
		epoch, absent, says := a.Epoch, a.Phase == history.Absent, a.Phase == history.Settled || a.Phase == history.Absent
		switch {
		case !says:
		case absent && v.Phase == placement.Absent:
		case !absent && v.Phase == placement.Settled && v.Epoch == epoch && v.Member == a.Member && (a.Incarnation == 0 || v.Incarnation == a.Incarnation):
		case v.Phase == placement.Settled || v.Phase == placement.Pending:
			return v.Phase.String() + " on " + v.Member + ", incarnation " + number(v.Incarnation) + ", under epoch " + number(v.Epoch)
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
			return "that it waits"
		case a.Read != nil && c.Ended != 0 && c.Ended <= index:
			return "that it is gone"
		}
	case history.Release:
		if c := t.Claims[op.Token]; op.Token != 0 && (c == nil || c.Ended == 0 || c.Ended > index) {
			return "that it is held"
		}
	case history.Export:
		if want, ok := t.DigestAt(index); ok && a.Digest != "" && want != a.Digest {
			return "the digest " + want
		}
	}
	return ""
}

// checkRequests looks for requests that were carried out twice, or although every attempt was refused, and for identities that were
// given an owner without anybody having asked for it: a client that asks again under another name has that carried out once more. And for removals and moves that
// took another placement than the one that was named.
func checkRequests(h *history.History, o *Options, f *finding) {
	if o.Log == nil {
		return
	}
	attempts := map[string][]*history.Op{}
	about := map[string]bool{} // what is placed
	unnamed := false           // some request of a Place is not known
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Request != "" {
			attempts[replay.CallOf(op.Request)] = append(attempts[replay.CallOf(op.Request)], op)
		}
		if op.F == history.Place {
			about[op.Identity], unnamed = true, unnamed || op.Request == ""
		}
	}
	carriedOut := map[string][]replay.Carried{}
	for _, request := range slices.Sorted(maps.Keys(o.Log.Requests)) {
		carriedOut[replay.CallOf(request)] = append(carriedOut[replay.CallOf(request)], o.Log.Requests[request]...)
		if !unnamed {
			for _, c := range o.Log.Requests[request] {
				if about[c.Placed] && attempts[replay.CallOf(request)] == nil {
					f.bad(c.Placed, 0, h.Last, nil, "%s was given an owner at index %d for the request %s, which nobody has made", c.Placed, c.Index, request)
				}
			}
		}
	}
	if !unnamed {
		for _, c := range o.Log.Unasked {
			if about[c.Placed] {
				f.bad(c.Placed, 0, h.Last, nil, "%s, which had had an owner, was given one at index %d, and nobody had asked for that", c.Placed, c.Index)
			}
		}
	}
	for _, call := range slices.Sorted(maps.Keys(attempts)) {
		list, carried := attempts[call], carriedOut[call]
		request := list[0].Request
		f.looked++
		last := slices.MaxFunc(list, func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
		if first, second, ok := twice(carried); ok {
			f.bad(list[0].Identity+list[0].Lock, list[0].Begin, last.End, ops(list...), "the request %s was carried out at index %d and again at %d", request, first, second)
		}
		if epoch := list[0].Epoch; epoch != 0 && len(carried) > 0 && carried[0].Asked != epoch && (list[0].F == history.Remove || list[0].F == history.Move) {
			f.bad(list[0].Identity, list[0].Begin, last.End, ops(list...), "the %s was to be of epoch %d, and at index %d it was of epoch %d", list[0].F, epoch, carried[0].Index, carried[0].Asked)
		}
		for _, op := range list {
			if i := slices.IndexFunc(carried, func(c replay.Carried) bool { return late(op, c.Index) }); i >= 0 {
				f.bad(op.Identity+op.Lock, op.Begin, op.End, ops(op), "the %s was answered, and its request %s was carried out at index %d afterwards", op.F, request, carried[i].Index)
			}
		}
		if i := slices.IndexFunc(list, func(op *history.Op) bool {
			return op.Outcome == history.OutcomeOK && (op.Answer.Created || op.Answer.Changed)
		}); i >= 0 && len(carried) == 0 {
			op := list[i]
			f.bad(op.Identity+op.Lock, op.Begin, op.End, ops(op), "the %s was answered as done, and the log has its request %s nowhere", op.F, request)
		}
		refused := !slices.ContainsFunc(list, func(op *history.Op) bool { return op.Outcome == history.OutcomeOK || mayHaveDone(op) })
		if refused && len(carried) > 0 {
			f.bad(list[0].Identity+list[0].Lock, list[0].Begin, last.End, ops(list...), "the request %s was refused with %s, and was carried out at index %d", request, last.Answer.Reason, carried[0].Index)
		}
		if list[0].F == history.Place && !slices.ContainsFunc(list, func(op *history.Op) bool { return op.Outcome == history.OutcomeOK || mayHaveSettled(op) }) {
			for _, c := range carried {
				if index := o.Log.Settled(c); index != 0 {
					f.bad(c.Placed, list[0].Begin, last.End, ops(list...), "the place was refused with %s, and what it had made at index %d was settled at %d", last.Answer.Reason, c.Index, index)
				}
			}
		}
	}
}

// twice finds two log indexes at which one call was carried out. A Place may go on when what it has placed came to nothing.
func twice(carried []replay.Carried) (first, second uint64, ok bool) {
	carried = slices.SortedFunc(slices.Values(carried), func(a, b replay.Carried) int { return cmp.Compare(a.Index, b.Index) })
	for i := 1; i < len(carried); i++ {
		if !carried[i-1].Unconfirmed {
			return carried[i-1].Index, carried[i].Index, true
		}
	}
	return 0, 0, false
}

// late says that a request cannot have been carried out at a log index when its call was answered: an attempt of the call came later.
func late(op *history.Op, index uint64) bool {
	return foundNothing(op) || op.Outcome == history.OutcomeOK && op.Answer.Read != nil && index > op.Answer.Read.Index
}
