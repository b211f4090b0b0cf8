package check

import (
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// checkLock verifies that conflicting holders of a lock never overlap, and that the operations on
// each lock are linearizable.
func checkLock(h *history.History, o *Options, f *findings) {
	permits := map[string]int{}
	by := map[string][]*history.Op{}
	var names []string
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Lock == "" {
			continue
		}
		if by[op.Lock] == nil {
			names = append(names, op.Lock)
		}
		by[op.Lock] = append(by[op.Lock], op)
		if op.Mode == history.Semaphore {
			permits[op.Lock] = max(permits[op.Lock], int(op.Permits))
		}
	}
	for name, list := range holdsBy(h, func(h *history.Hold) string { return h.Lock }) {
		checkLockHolds(name, list, permits[name], f)
	}
	fault := firstDisruption(h)
	var parts []Partition
	slices.Sort(names)
	for _, name := range names {
		if p := lockPartition(name, by[name], permits[name], fault); len(p.Ops) > 0 {
			parts = append(parts, p)
		}
	}
	checkPartitions(parts, o, f)
}

// checkLockHolds checks the holds of one lock. At most permits holders of a semaphore may overlap.
// An exclusive holder must have a higher token than all earlier holders, and any other holder a
// higher token than all earlier exclusive holders.
func checkLockHolds(name string, list []*history.Hold, permits int, f *findings) {
	var running []*history.Hold
	var newest, newestExclusive *history.Hold // highest token so far: of any holder, and of an exclusive holder
	for _, b := range list {
		f.checked++
		exclusive, before := b.Mode == "" || b.Mode == history.Exclusive, newestExclusive
		if exclusive {
			before = newest
		}
		if before != nil && b.Epoch < before.Epoch {
			f.violation(name, before.From, b.To, nil,
				"token decreased: %s held the lock from %s with token %d, after %s with token %d",
				b.Member, formatTime(b.From), b.Epoch, before.Member, before.Epoch)
		}
		if newest == nil || b.Epoch > newest.Epoch {
			newest = b
		}
		if exclusive && (newestExclusive == nil || b.Epoch > newestExclusive.Epoch) {
			newestExclusive = b
		}
		running = slices.DeleteFunc(running, func(a *history.Hold) bool { return a.To <= b.From })
		others := map[uint64]*history.Hold{}
		for _, a := range running {
			if a.Epoch != b.Epoch || a.Member != b.Member {
				others[a.Epoch] = a
			}
		}
		for _, a := range running {
			bothShared := a.Mode == history.Shared && b.Mode == history.Shared
			permitFree := a.Mode == history.Semaphore && b.Mode == history.Semaphore && len(others) < permits
			if others[a.Epoch] == nil || bothShared || permitFree {
				continue
			}
			f.violation(name, a.From, min(a.To, b.To), nil,
				"conflicting holders: %s (token %d) held the lock from %s to %s, and %s (token %d) from %s",
				a.Member, a.Epoch, formatTime(a.From), formatTime(a.To), b.Member, b.Epoch, formatTime(b.From))
			break
		}
		running = append(running, b)
	}
}

// lockOp is an operation in the model of a lock.
type lockOp struct {
	kind  lockOpKind
	token uint64
	mode  string
	op    *history.Op // nil for a synthetic operation
	known []uint64    // for lockRead: the holders seen, restricted to tokens that an Acquire returned
}

type lockOpKind uint8

const (
	lockAcquire lockOpKind = iota
	lockRelease            // the holder released it
	lockLose               // synthetic: lost, released with an unknown outcome, or never released
	lockHeld               // requires that the token holds the lock
	lockRead               // requires exactly the holders in known
)

// lockModel returns the sequential specification of a lock. The state is a string with the mode
// followed by the holders' sorted tokens.
func lockModel(permits int) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			mode, held := decodeLockState(state.(string))
			a := input.(lockOp)
			word := formatUint(a.token)
			has := slices.Contains(held, word)
			switch a.kind {
			case lockAcquire:
				admitsAnother := mode == history.Shared || (mode == history.Semaphore && len(held) < permits)
				fits := len(held) == 0 || (a.mode == mode && admitsAnother)
				return fits && !has, encodeLockState(a.mode, append(held, word))
			case lockRelease:
				return has, encodeLockState(mode, slices.DeleteFunc(held, func(w string) bool { return w == word }))
			case lockLose:
				return true, encodeLockState(mode, slices.DeleteFunc(held, func(w string) bool { return w == word }))
			case lockHeld:
				return has, state
			}
			if len(a.known) != len(held) {
				return false, state
			}
			for _, t := range a.known {
				if !slices.Contains(held, formatUint(t)) {
					return false, state
				}
			}
			return true, state
		},
		DescribeOperation: func(input, _ any) string {
			a := input.(lockOp)
			if a.op == nil {
				return "token " + formatUint(a.token) + " lost"
			}
			return string(a.op.F) + ": " + describeResult(a.op)
		},
		DescribeState: func(state any) string {
			if state == "" {
				return "free"
			}
			return state.(string)
		},
	}
}

func decodeLockState(state string) (mode string, held []string) {
	words := strings.Fields(state)
	if len(words) == 0 {
		return "", nil
	}
	return words[0], words[1:]
}

func encodeLockState(mode string, held []string) string {
	if len(held) == 0 {
		return ""
	}
	slices.Sort(held)
	return mode + " " + strings.Join(held, " ")
}

func modeOf(op *history.Op) string {
	if op.Mode == "" {
		return history.Exclusive
	}
	return op.Mode
}

// lockPartition converts the operations on one lock. A token without an acknowledged release may be
// lost at any time after a possible cause: a release that did not succeed, a break, or any fault.
func lockPartition(name string, list []*history.Op, permits int, fault int64) Partition {
	p := Partition{Name: "lock " + name, Model: lockModel(permits)}
	add := func(a lockOp, begin, end int64) {
		p.Ops = append(p.Ops, porcupine.Operation{Input: a, Call: begin, Return: end})
	}
	type tokenSpan struct {
		begin, cause int64
		released     bool
	}
	spans := map[uint64]*tokenSpan{}
	broken := int64(math.MaxInt64)
	for _, op := range list { // sorted by Begin
		if op.F == history.Acquire && op.Outcome == history.OutcomeOK && op.Answer.Held {
			if spans[op.Answer.Token] == nil {
				spans[op.Answer.Token] = &tokenSpan{begin: op.Begin, cause: fault}
			}
		}
	}
	var order []uint64
	for _, op := range list {
		switch ok := op.Outcome == history.OutcomeOK; {
		case op.F == history.Acquire && ok && op.Answer.Held && slices.Contains(order, op.Answer.Token):
			add(lockOp{kind: lockHeld, token: op.Answer.Token, op: op}, op.Begin, op.End) // a repeated request
		case op.F == history.Acquire && ok && op.Answer.Held:
			order = append(order, op.Answer.Token)
			add(lockOp{kind: lockAcquire, token: op.Answer.Token, mode: modeOf(op), op: op}, op.Begin, op.End)
		case op.F == history.Release && ok && spans[op.Token] != nil:
			spans[op.Token].released = true
			add(lockOp{kind: lockRelease, token: op.Token, op: op}, op.Begin, op.End)
		case op.F == history.Release && spans[op.Token] != nil:
			l := spans[op.Token]
			l.cause = min(l.cause, op.Begin)
		case op.F == history.Break && (ok || mayHaveApplied(op)):
			broken = min(broken, op.Begin)
		case op.F == history.Renew && ok && spans[op.Token] != nil:
			add(lockOp{kind: lockHeld, token: op.Token, op: op}, op.Begin, op.End)
		case op.F == history.GetLock && ok && isLinearizable(op):
			var known []uint64
			for _, t := range op.Answer.Holders {
				if spans[t] != nil {
					known = append(known, t)
				}
			}
			add(lockOp{kind: lockRead, known: known, op: op}, op.Begin, op.End)
		}
	}
	for _, t := range order {
		if l := spans[t]; !l.released && min(l.cause, broken) != math.MaxInt64 {
			add(lockOp{kind: lockLose, token: t}, max(l.begin, min(l.cause, broken)), history.Never)
		}
	}
	return p
}
