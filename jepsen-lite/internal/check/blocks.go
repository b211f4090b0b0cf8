package check

import (
	"cmp"
	"math"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// checkBlocks verifies, from watch streams and from results, that a blocked member or identity gets
// no placement between the log index that blocks it and the one that unblocks it. The two indexes
// themselves are exempt, because the order within an index is unknown. It also verifies that a
// retry_throttled event directly follows the block that causes it.
func checkBlocks(h *history.History, _ *Options, f *findings) {
	checkBlocksInStreams(h, f)
	checkBlocksInResults(h, f)
}

// checkBlocksInStreams checks each watch stream separately.
func checkBlocksInStreams(h *history.History, f *findings) {
	for _, list := range groupByStream(h) {
		blocked := map[string]uint64{} // member or identity to the index of its block
		for len(list) > 0 {
			switch w := &list[0].V; {
			case w.What == history.WatchOpen || w.What == history.WatchReset:
				clear(blocked) // the stream may have missed events
			case w.What == history.WatchEntry && w.Type == replay.BlockAdded:
				f.checked++
				blocked[blockSubject(w)] = w.Index
			}
			if list[0].V.What != history.WatchEvent {
				list = list[1:]
				continue
			}
			n := 1
			for n < len(list) && list[n].V.What == history.WatchEvent && list[n].V.Index == list[0].V.Index {
				n++
			}
			checkBlocksAtIndex(list[:n], blocked, f)
			list = list[n:]
		}
	}
}

// blockSubject returns the identity or member that a block event refers to.
func blockSubject(w *history.Watch) string { return cmp.Or(w.Identity, w.Member) }

// checkBlocksAtIndex checks the events of one log index, and updates blocked.
func checkBlocksAtIndex(list []*history.Timed[history.Watch], blocked map[string]uint64, f *findings) {
	for _, w := range list {
		if w.V.Type == replay.BlockRemoved {
			delete(blocked, blockSubject(&w.V))
		}
	}
	for _, w := range list {
		if w.V.Type != replay.Placed && w.V.Type != moved {
			continue
		}
		for _, name := range []string{w.V.Identity, w.V.Member} {
			if since, ok := blocked[name]; ok {
				f.violation(name, w.At, w.At, nil,
					"stream %d: %s has been blocked since index %d, but the stream has %s on %s",
					w.V.Stream, name, since, describeEvent(&w.V), w.V.Member)
			}
		}
	}
	for i, w := range list {
		switch w.V.Type {
		case replay.BlockAdded:
			f.checked++
			blocked[blockSubject(&w.V)] = w.V.Index
		case replay.BlockRemoved: // may undo a block added at this same index
			delete(blocked, blockSubject(&w.V))
		case replay.RetryThrottled:
			if i == 0 || list[i-1].V.Type != replay.BlockAdded || list[i-1].V.Identity != w.V.Identity {
				f.violation(w.V.Identity, w.At, w.At, nil,
					"stream %d: no block_added event directly precedes %s", w.V.Stream, describeEvent(&w.V))
			}
		}
	}
}

// checkBlocksInResults compares observed placements with acknowledged blocks. An epoch encodes the
// log index at which the owner was chosen. A block is known to be in effect from the index in its
// result up to the highest index that any client had seen when the first Unblock was invoked.
func checkBlocksInResults(h *history.History, f *findings) {
	type seen struct {
		index uint64
		op    *history.Op
	}
	of := map[string][]seen{} // by member and by identity
	var answered indexTimeline
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Outcome != history.OutcomeOK {
			continue
		}
		if op.Answer.Read != nil {
			answered.add(op)
		}
		// In the first generation, an epoch's offset is its log index.
		if epoch := placement.Epoch(op.Answer.Epoch); op.Answer.Phase == history.Settled && epoch.Generation() == 0 {
			for _, name := range []string{op.Identity, op.Answer.Member} {
				of[name] = append(of[name], seen{epoch.Offset(), op})
			}
		}
	}
	answered.seal()
	for i := range h.Ops {
		on := &h.Ops[i]
		if on.F != history.Block || on.Outcome != history.OutcomeOK || on.Answer.Read == nil {
			continue
		}
		f.checked++
		from, to := on.Answer.Read.Index, uint64(math.MaxUint64)
		for j := range h.Ops {
			off := &h.Ops[j]
			if off.F != history.Unblock || off.Subject != on.Subject || (off.Outcome == history.OutcomeOK && off.End < on.Begin) {
				continue
			}
			to = 0
			if last := answered.before(off.Begin); last != nil {
				to = last.Answer.Read.Index
			}
			break
		}
		for _, x := range of[on.Subject] {
			if x.index > from && x.index <= to {
				f.violation(on.Subject, on.Begin, x.op.End, opNumbers(on, x.op),
					"%s was blocked at index %d, but %s was placed on %s at index %d",
					on.Subject, from, x.op.Identity, x.op.Answer.Member, x.index)
			}
		}
	}
}
