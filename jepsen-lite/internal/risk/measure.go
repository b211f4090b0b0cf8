package risk

import (
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Measure returns the exposure of each fault that has a goal, in the order of their starts. A fault
// that is still in progress counts up to the last event.
func Measure(h *history.History) []Exposure {
	var list []Exposure
	for i, start := range h.Faults {
		goal := GoalOf(start.V.Name)
		if start.V.Ends || goal == None {
			continue
		}
		e := Exposure{Fault: start.V, From: start.At, To: h.Last}
		for _, end := range h.Faults[i+1:] {
			if end.V.Fault == start.V.Fault {
				e.To = end.At - end.V.Took
				break
			}
		}
		for _, target := range e.Fault.Targets {
			switch goal {
			case ExpiredLookup:
				e.Counts[goal] += e.expiredLookups(h, target)
			case DeposedLookup:
				e.Counts[goal] += e.deposedLookups(h, target)
			}
		}
		e.countHandovers(h)
		list = append(list, e)
	}
	return list
}

// expiredLookups counts the occurrences of [ExpiredLookup] at a server.
func (e *Exposure) expiredLookups(h *history.History, server string) int {
	leaseEnd := e.From
	for _, s := range h.Servers {
		if s.V.Name == server && s.At < e.To {
			leaseEnd = max(leaseEnd, s.V.LeaseUntil)
		}
	}
	// A lease covers only the placements that the server knew when it was isolated.
	known := map[string]bool{}
	for i := range h.Ops {
		op := &h.Ops[i]
		if isWitnessLookup(op, server) && op.End < e.From && op.Answer.Phase == history.Settled {
			known[op.Identity] = true
		}
	}
	removes := func(op *history.Op) bool { return op.F == history.Remove && known[op.Identity] }
	return e.outdatedLookups(h, server, leaseEnd, e.To, removes)
}

// arrivalMargin allows for the time between the record of a lookup and its arrival, and between a
// status and its record.
const arrivalMargin = int64(20 * time.Millisecond)

// deposedLookups counts the occurrences of [DeposedLookup] at a server.
func (e *Exposure) deposedLookups(h *history.History, server string) int {
	var term uint64
	var ledUntil int64
	for _, s := range h.Servers {
		leads := s.V.Name == server && s.V.Role == "leader"
		during := e.From <= s.At && s.At <= e.To
		if leads && during && (term == 0 || term == s.V.Term) {
			term, ledUntil = s.V.Term, s.At
		}
	}
	bySuccessor := func(op *history.Op) bool {
		return op.F == history.Place && op.Answer.Read != nil && op.Answer.Read.Term > term
	}
	return e.outdatedLookups(h, server, e.From, ledUntil-arrivalMargin, bySuccessor)
}

// outdatedLookups counts the lookups that a server received between two times, and that it could not
// answer from its own state: an operation that outdates the identity had been acknowledged before.
func (e *Exposure) outdatedLookups(h *history.History, server string, from, to int64, outdates func(*history.Op) bool) (n int) {
	changed := map[string]int64{} // the time of the acknowledgement, by identity
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Begin < e.From || op.Begin > to {
			continue
		}
		at, isChanged := changed[op.Identity]
		switch {
		case !isChanged && op.Outcome == history.OutcomeOK && outdates(op):
			changed[op.Identity] = op.End
		case isChanged && isWitnessLookup(op, server) && op.Begin > max(at, from):
			n++
		}
	}
	return n
}

func isWitnessLookup(op *history.Op, server string) bool {
	return op.F == history.Lookup && op.Server == server && strings.HasPrefix(op.Client, WitnessPrefix)
}

// countHandovers counts the identities and locks that passed from a target to another process. It reads
// the writes to the fenced resource, which no partition stops.
func (e *Exposure) countHandovers(h *history.History) {
	last := map[string]*history.Timed[history.Write]{} // with the highest token, by resource
	for i := range h.Writes {
		w := &h.Writes[i]
		if w.At > e.To {
			return
		}
		previous := last[w.V.Resource]
		if previous != nil && w.V.Token < previous.V.Token {
			continue
		}
		last[w.V.Resource] = w
		if w.At < e.From || previous == nil || e.isTarget(w.V.Writer) || !e.heldByTarget(previous) {
			continue
		}
		if isIdentity := strings.Contains(w.V.Resource, "/"); isIdentity {
			e.Counts[IdentityHandover]++
		} else {
			e.Counts[LockHandover]++
		}
	}
}

// heldByTarget reports whether an owner's last write shows that a target held the resource during the
// fault. After an earlier write, the owner may have released it in time, unless it is pinned.
func (e *Exposure) heldByTarget(w *history.Timed[history.Write]) bool {
	pinned := strings.HasSuffix(w.V.Resource, PinnedPrefix+ProcessOf(w.V.Writer))
	return e.isTarget(w.V.Writer) && (w.At >= e.From || pinned)
}

func (e *Exposure) isTarget(writer string) bool {
	return slices.Contains(e.Fault.Targets, ProcessOf(writer))
}

// ProcessOf returns the process of a writer: l1 for the lock holder l1.3, and m1 for the member m1.
func ProcessOf(writer string) string {
	process, _, _ := strings.Cut(writer, ".")
	return process
}
