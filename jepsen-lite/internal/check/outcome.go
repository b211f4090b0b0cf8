package check

import (
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// partialReasons lists the error reasons with which a change can fail after it was partly applied.
// All other reasons guarantee that nothing changed.
var partialReasons = map[history.F][]string{
	history.Place:   {"UNSETTLED", "EPOCH_MISMATCH", "NO_ELIGIBLE_MEMBER", "IDENTITY_BLOCKED"},
	history.Move:    {"UNSETTLED", "EPOCH_MISMATCH", "NO_ELIGIBLE_MEMBER", "IDENTITY_BLOCKED"},
	history.Acquire: {"LOCK_LOST"},
}

// mayHaveApplied reports whether op did not succeed but may still have changed the state.
func mayHaveApplied(op *history.Op) bool {
	failedPartway := op.Outcome == history.OutcomeFail && slices.Contains(partialReasons[op.F], op.Answer.Reason)
	return op.Outcome == history.OutcomeUnknown || failedPartway
}

// mayHaveSettled reports whether a Place did not succeed but may still have led to a settled
// placement: it did not settle in time, or has ended since. A Place that was rejected for lack of a
// member, or by a block, cannot have had an owner.
func mayHaveSettled(op *history.Op) bool {
	lateOrEnded := op.Answer.Reason == "UNSETTLED" || op.Answer.Reason == "EPOCH_MISMATCH"
	return op.Outcome == history.OutcomeUnknown || (op.Outcome == history.OutcomeFail && lateOrEnded)
}

// foundNothing reports whether op is a Remove that found nothing to remove. The history records
// that as ok, although it ended no placement.
func foundNothing(op *history.Op) bool {
	return op.F == history.Remove && op.Outcome == history.OutcomeOK && op.Answer.Reason != ""
}

// mayHaveEnded reports whether op may have ended a placement of its identity.
func mayHaveEnded(op *history.Op) bool {
	if op.F != history.Remove && op.F != history.Move && op.F != history.Free {
		return false
	}
	applied := op.Outcome == history.OutcomeOK && !foundNothing(op)
	return applied || mayHaveApplied(op)
}

// checkAnswers verifies that no result reports a bug in berth or an invalid request. The workloads
// send only valid requests. CORRUPT is allowed only in a run with a corrupting disk fault.
func checkAnswers(h *history.History, _ *Options, f *findings) {
	never := []string{"INTERNAL", "INVALID_ARGUMENT", "UNAUTHENTICATED", "PERMISSION_DENIED", "UNSUPPORTED_VERSION", "CLUSTER_MISMATCH"}
	if !slices.ContainsFunc(h.Faults, func(x history.Timed[history.Fault]) bool { return slices.Contains(corruptingFaults, x.V.Kind) }) {
		never = append(never, "CORRUPT")
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		f.checked++
		if slices.Contains(never, op.Answer.Reason) {
			f.violation(op.Identity+op.Lock, op.Begin, op.End, opNumbers(op),
				"%s returned the unexpected error %s: %s", op.F, op.Answer.Reason, op.Answer.Message)
		}
	}
}

// corruptingFaults are the fault kinds after which a disk may not return what was written.
var corruptingFaults = []string{"damage", "bad-reads", "bad-disk", "full-disk", "power-loss", "torn-loss"}
