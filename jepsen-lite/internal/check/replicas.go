package check

import (
	"cmp"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// checkReplicas verifies that all digests reported for one log index are equal. In a completed run,
// every server must have reported a final digest.
func checkReplicas(h *history.History, _ *Options, f *findings) {
	first := map[uint64]*history.Timed[history.Digest]{}
	final := map[string]bool{}
	shared := false
	for i := range h.Digests {
		d := &h.Digests[i]
		f.checked++
		if d.V.Final {
			final[d.V.Server] = true
		}
		before := first[d.V.Index]
		if before == nil {
			first[d.V.Index] = d
			continue
		}
		shared = shared || before.V.Server != d.V.Server
		if before.V.Digest != d.V.Digest {
			f.violation(d.V.Server, before.At, d.At, nil,
				"replicas diverged at index %d: %s has digest %s%s, but %s has %s%s",
				d.V.Index,
				before.V.Server, before.V.Digest, recomputedSuffix(before),
				d.V.Server, d.V.Digest, recomputedSuffix(d)).Others = []string{before.V.Server}
		}
	}
	if h.End == nil || len(h.FinalServers()) == 0 {
		return
	}
	for _, s := range h.FinalServers() {
		if !final[s] {
			f.unknown("%s reported no final digest", s)
		}
	}
	if len(h.FinalServers()) > 1 && !shared {
		f.unknown("no two servers reported a digest for the same index")
	}
}

func recomputedSuffix(d *history.Timed[history.Digest]) string {
	if d.V.Recomputed {
		return " (recomputed)"
	}
	return ""
}

// checkTerms verifies that no two servers reported being the leader of the same term.
func checkTerms(h *history.History, _ *Options, f *findings) {
	leaders := map[uint64]*history.Timed[history.Server]{}
	for i := range h.Servers {
		s := &h.Servers[i]
		if s.V.Role != "leader" || s.V.Term == 0 {
			continue
		}
		f.checked++
		before := leaders[s.V.Term]
		if before == nil {
			leaders[s.V.Term] = s
		} else if before.V.Name != s.V.Name {
			f.violation(s.V.Name, before.At, s.At, nil,
				"term %d has two leaders, %s and %s", s.V.Term, before.V.Name, s.V.Name).Others = []string{before.V.Name}
		}
	}
}

// checkPositions verifies the log positions in results and, if available, in the committed log:
// each index has one term, and terms do not decrease as the index grows. A restored cluster
// restarts its indexes, but the history has no results from it.
func checkPositions(h *history.History, o *Options, f *findings) {
	type position struct {
		replay.Position
		by string
		op *history.Op // nil for a position from the log
	}
	var list []position
	for i := range h.Ops {
		if read := h.Ops[i].Answer.Read; read != nil && read.Term != 0 {
			f.checked++
			list = append(list, position{replay.Position{Index: read.Index, Term: read.Term}, read.Server, &h.Ops[i]})
		}
	}
	if o.Log != nil {
		for _, p := range o.Log.Terms {
			list = append(list, position{p, "the log", nil})
		}
	}
	slices.SortStableFunc(list, func(a, b position) int { return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Term, b.Term)) })
	for i := 1; i < len(list); i++ {
		a, b := list[i-1], list[i]
		if a.Term == b.Term || (a.Term < b.Term && a.Index < b.Index) {
			continue
		}
		server, from, to := "", h.Last, int64(0)
		for _, op := range []*history.Op{a.op, b.op} {
			if op != nil {
				server, from, to = op.Answer.Read.Server, min(from, op.Begin), max(to, op.End)
			}
		}
		f.violation(server, from, max(from, to), opNumbers(a.op, b.op),
			"index %d has term %d according to %s, but index %d has term %d according to %s",
			a.Index, a.Term, a.by, b.Index, b.Term, b.by)
	}
}

// checkExport verifies that each export includes every change acknowledged before it was requested,
// and that two exports at the same index are equal.
func checkExport(h *history.History, _ *Options, f *findings) {
	type saved struct{ op *history.Op }
	first := map[uint64]saved{}
	var acked indexTimeline
	for i := range h.Ops {
		if op := &h.Ops[i]; op.F.Changes() && op.Outcome == history.OutcomeOK && op.Answer.Read != nil {
			acked.add(op)
		}
	}
	acked.seal()
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.F != history.Export || op.Outcome != history.OutcomeOK || op.Answer.Read == nil {
			continue
		}
		f.checked++
		index := op.Answer.Read.Index
		if before := acked.before(op.Begin); before != nil && isLinearizable(op) && before.Answer.Read.Index > index {
			f.violation(op.Answer.Read.Server, before.Begin, op.End, opNumbers(before, op),
				"stale export: %s was acknowledged at index %d before the export was requested, but the export has index %d",
				before.F, before.Answer.Read.Index, index)
		}
		other, seen := first[index]
		if !seen {
			first[index] = saved{op}
			continue
		}
		if a, b := &other.op.Answer, &op.Answer; a.Hash != b.Hash || a.Digest != b.Digest {
			f.violation(b.Read.Server, other.op.Begin, op.End, opNumbers(other.op, op),
				"two exports at index %d differ: %s has digest %s and hash %s, but %s has digest %s and hash %s",
				index, a.Read.Server, a.Digest, a.Hash, b.Read.Server, b.Digest, b.Hash)
		}
	}
}
