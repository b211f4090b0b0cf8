package lookupclient

import (
	"slices"
	"sync/atomic"
	"time"
)

// This file is the table's part of a hand-over, which member_handover.go runs. It chooses the activations
// whose identities will soon be requested, and reports how far their stops have come.

// An identity is busy if it was used twice within busyWindow, at least busyGap apart. Without the gap,
// an identity that is used only once, but by several requests together, would count as busy.
const (
	busyWindow = time.Minute
	busyGap    = time.Second
)

// recentUses stores the times of the two latest requests that were at least busyGap apart, by the member's
// clock. Zero means that there was no such request.
type recentUses struct{ last, previous atomic.Int64 }

// add records a request, unless the last recorded one was less than busyGap ago.
func (u *recentUses) add(now time.Duration) {
	last := u.last.Load()
	isNew := last == 0 || now-time.Duration(last) >= busyGap
	if isNew && u.last.CompareAndSwap(last, int64(now|1)) { // the lowest bit keeps the time from being zero
		u.previous.Store(last)
	}
}

// isBusy reports whether the identity will probably be requested soon after its activation has stopped.
func (a *Activation) isBusy(now time.Duration) bool {
	last, previous := time.Duration(a.uses.last.Load()), time.Duration(a.uses.previous.Load())
	if previous == 0 {
		// The start counts as a use, because the previous step of a rollout may just have moved the
		// identity to this member.
		previous = a.activeSince
	}
	usedTwice := last != 0 && last-previous >= busyGap && now-previous < busyWindow
	return a.gate.HasSubscribers() || usedTwice
}

// beginHandOver returns the activations that a hand-over stops, in order, or nil if no activation is busy. It
// also starts to measure the saves for estimateSaves.
//
// The list starts with a number of samples, busy or not, that fill the slots of each kind's Deactivate. The
// first saves therefore run as they would without a hand-over, and show whether the other saves can wait.
// Only the identities of the activations in isBusy are worth placing on another member.
//
// inUse has the kinds that have any activation, whether or not it is in the list.
func (t *activationTable) beginHandOver() (list []*Activation, samples int, isBusy map[*Activation]bool, inUse map[string]bool) {
	now := t.host.now()
	var first, rest []*Activation
	sampled := map[*hostedKind]int{}
	isBusy, inUse = map[*Activation]bool{}, map[string]bool{}
	for _, a := range t.activations {
		inUse[a.Identity.Kind] = true
		if a.state() != stateActive || a.stopRequested {
			continue
		}
		if !a.Kept() && a.isBusy(now) { // the leader places always-on identities by itself
			isBusy[a] = true
		}
		if a.kind.Deactivate != nil && sampled[a.kind] < a.kind.MaxActivating && !a.gate.HasRequests() {
			sampled[a.kind]++
			first = append(first, a)
		} else if isBusy[a] {
			rest = append(rest, a)
		}
	}
	t.countUnsaved()
	if len(isBusy) == 0 {
		return nil, 0, nil, inUse
	}
	return append(first, rest...), len(first), isBusy, inUse
}

// isSaving reports whether one of the activations, which were all asked to stop, has not stopped yet. Unless
// awaitsHandlers is set, it ignores an activation that still has a handler running.
func (t *activationTable) isSaving(list []*Activation, awaitsHandlers bool) bool {
	return slices.ContainsFunc(list, func(a *Activation) bool {
		return t.isCurrent(a) && (awaitsHandlers || !a.gate.HasRequests())
	})
}

// released returns those of the activations that have stopped. ok is false while the cluster has yet to
// acknowledge the release of one of them.
func (t *activationTable) released(list []*Activation) (stopped []*Activation, ok bool) {
	if slices.ContainsFunc(list, func(a *Activation) bool { return t.reports.Has(keyOf(a)) }) {
		return nil, false
	}
	for _, a := range list {
		if a.state() == stateStopped {
			stopped = append(stopped, a)
		}
	}
	return stopped, true
}
