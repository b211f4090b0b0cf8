package check

import (
	"fmt"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkFence verifies that the tokens of the writes that a resource accepted never decrease. It
// also verifies that each token was issued to only one holder of one identity or lock.
func checkFence(h *history.History, _ *Options, f *findings) {
	type accepted struct {
		at    int64
		write *history.Write
	}
	highest := map[string]accepted{}
	given := tokenRegistry{by: map[uint64]tokenGrant{}, f: f}
	for i := range h.Writes {
		w := &h.Writes[i]
		f.checked++
		given.observe(w.At, nil, w.V.Token, w.V.Resource, w.V.Writer)
		if !w.V.Accepted {
			continue
		}
		if before := highest[w.V.Resource]; before.write != nil && w.V.Token < before.write.Token {
			f.violation(w.V.Resource, before.at, w.At, nil,
				"the resource accepted a write by %s with stale token %d after a write by %s with token %d",
				w.V.Writer, w.V.Token, before.write.Writer, before.write.Token)
			continue
		}
		highest[w.V.Resource] = accepted{w.At, &w.V}
	}
	if len(h.Writes) == 0 && len(h.Holds) > 0 {
		f.unknown("the history has owners, but none of them wrote to its resource")
	}
	for i := range h.Holds {
		x := &h.Holds[i]
		f.checked++
		given.observe(x.At, nil, x.V.Epoch, x.V.Identity+x.V.Lock, x.V.Member)
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Outcome != history.OutcomeOK {
			continue
		}
		switch {
		case op.Answer.Phase == history.Settled:
			f.checked++
			given.observe(op.End, op, op.Answer.Epoch, op.Identity, op.Answer.Member)
		case op.F == history.Acquire && op.Answer.Token != 0:
			f.checked++
			given.observe(op.End, op, op.Answer.Token, op.Lock, op.Client)
		}
	}
}

// tokenGrant is the first observation of a token: its resource and its holder.
type tokenGrant struct {
	resource, holder string
	at               int64
	op               *history.Op
}

// tokenRegistry holds the tokens observed so far.
type tokenRegistry struct {
	by map[uint64]tokenGrant
	f  *findings
}

// observe records the holder of a token, and reports a violation if the token was already seen with
// another holder or resource.
func (t *tokenRegistry) observe(ts int64, op *history.Op, number uint64, of, holder string) {
	before, seen := t.by[number]
	if !seen {
		t.by[number] = tokenGrant{of, holder, ts, op}
		return
	}
	if before.resource == of && before.holder == holder {
		return
	}
	var both []uint64
	for _, x := range []*history.Op{before.op, op} {
		if x != nil {
			both = append(both, x.Op)
		}
	}
	whose := fmt.Sprintf("%s for %s", before.holder, before.resource)
	t.f.violation(of, min(before.at, ts), max(before.at, ts), both,
		"token %d was issued twice: to %s, and to %s for %s", number, whose, holder, of)
}
