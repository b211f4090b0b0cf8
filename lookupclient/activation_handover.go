package lookupclient

import (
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
	a.mu.Lock()
	hasSubscriber := a.gate.subscribers.first != nil
	a.mu.Unlock()
	last, previous := time.Duration(a.uses.last.Load()), time.Duration(a.uses.previous.Load())
	if previous == 0 {
		// The start counts as a use, because the previous step of a rollout may just have moved the
		// identity to this member.
		previous = a.activeSince
	}
	usedTwice := last != 0 && last-previous >= busyGap && now-previous < busyWindow
	return hasSubscriber || usedTwice
}

// chooseActivations returns what a hand-over stops, or nil if no activation is busy.
//
// The list starts with samples, busy or not, that fill the slots of each kind's Deactivate. The first
// saves therefore run as they would without the setting, and show whether the others can wait.
func chooseActivations(t *activationTable, now time.Duration) (list []waveEntry, samples int) {
	var first, rest []waveEntry
	sampled, anyBusy := map[*hostedKind]int{}, false
	for _, a := range t.activations {
		if a.state() != stateActive || a.stopRequested {
			continue
		}
		e := waveEntry{a, !a.Kept() && a.isBusy(now)} // the leader places always-on identities by itself
		anyBusy = anyBusy || e.isBusy
		if a.kind.Deactivate != nil && sampled[a.kind] < a.kind.MaxActivating && !a.hasRequests() {
			sampled[a.kind]++
			first = append(first, e)
		} else if e.isBusy {
			rest = append(rest, e)
		}
	}
	if !anyBusy {
		return nil, 0
	}
	return append(first, rest...), len(first)
}

// kindsInUse returns the kinds that have an activation.
func kindsInUse(t *activationTable) map[string]bool {
	inUse := map[string]bool{}
	for _, a := range t.activations {
		inUse[a.Identity.Kind] = true
	}
	return inUse
}
