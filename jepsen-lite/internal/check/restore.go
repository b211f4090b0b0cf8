package check

import (
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkRestore verifies that each restored cluster matches the saved state, and that its epochs are
// higher than all that the old cluster issued, even after the state was saved.
func checkRestore(h *history.History, _ *Options, f *findings) {
	if len(h.Restored) == 0 {
		return
	}
	for i := range h.Restored {
		r := &h.Restored[i]
		x := &r.V
		highest, made := highestToken(h, x.Member)
		saved := exportAt(h, x.Index)
		f.checked += x.Settled + len(x.Epochs)
		report := func(op *history.Op, format string, args ...any) {
			from := r.At
			for _, op := range []*history.Op{saved, op} {
				if op != nil {
					from = min(from, op.Begin)
				}
			}
			f.violation("", from, r.At, opNumbers(saved, op), format, args...)
		}
		if len(x.Differs) > 0 {
			report(nil, "the cluster restored from index %d differs from the saved state in %d places: %s",
				x.Index, len(x.Differs), strings.Join(x.Differs, "; "))
		}
		if x.To <= x.From {
			report(nil, "the generation did not increase: the saved state has %d, and the restored cluster has %d", x.From, x.To)
		}
		for _, e := range x.Epochs {
			if e <= highest {
				report(made, "the restored cluster issued epoch %d, but the old cluster had already issued %d", e, highest)
			}
		}
		switch {
		case x.Settled == 0:
			f.unknown("the restored state has no settled placement")
		case len(x.Epochs) == 0:
			f.unknown("the restored cluster made no placement")
		}
	}
}

// exportAt returns a successful export of the given index, or nil.
func exportAt(h *history.History, index uint64) *history.Op {
	for i := range h.Ops {
		op := &h.Ops[i]
		exported := op.F == history.Export && op.Outcome == history.OutcomeOK && op.Answer.Read != nil
		if exported && op.Answer.Read.Index == index {
			return op
		}
	}
	return nil
}

// highestToken returns the highest epoch or lock token in the history, ignoring the holds and
// writes of except, the member of the restored cluster. It also returns the operation whose result
// has the highest one.
func highestToken(h *history.History, except string) (highest uint64, by *history.Op) {
	for i := range h.Ops {
		if a := &h.Ops[i].Answer; max(a.Epoch, a.Token) > highest {
			highest, by = max(a.Epoch, a.Token), &h.Ops[i]
		}
	}
	for i := range h.Holds {
		if x := &h.Holds[i].V; x.Member != except {
			highest = max(highest, x.Epoch)
		}
	}
	for i := range h.Writes {
		if x := &h.Writes[i].V; x.Writer != except {
			highest = max(highest, x.Token)
		}
	}
	return highest, by
}
