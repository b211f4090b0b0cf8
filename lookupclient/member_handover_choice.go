package lookupclient

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file decides what a hand-over moves: the identities that will soon be requested, of the kinds
// for which a placement without a request helps.

// An identity is busy if it was used twice within busyWindow, at least busyGap apart. The gap keeps
// out a one-off key whose requests come together.
const (
	busyWindow = time.Minute
	busyGap    = time.Second
)

// recentUses has the times of two requests that were at least busyGap apart, by the member's clock.
// Zero means none.
type recentUses struct{ last, previous atomic.Int64 }

func (u *recentUses) add(now time.Duration) {
	last := u.last.Load()
	isNew := last == 0 || now-time.Duration(last) >= busyGap
	if isNew && u.last.CompareAndSwap(last, int64(now|1)) {
		u.previous.Store(last)
	}
}

// isBusy reports whether a will probably be requested soon after it has stopped.
func (a *Activation) isBusy(now time.Duration) bool {
	a.mu.Lock()
	hasSubscriber := a.gate.subscribers.first != nil
	a.mu.Unlock()
	last, previous := time.Duration(a.uses.last.Load()), time.Duration(a.uses.previous.Load())
	if previous == 0 {
		// The start counts as a use, because the previous step of a rollout may just have moved it here.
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

// chooseKinds returns the kinds for which a placement without a request helps, and does no harm. It
// returns ErrNoMember if no other member takes a kind that is in use, because the cordon then lengthens
// that kind's outage. An unused kind may be one that the next release has removed.
func chooseKinds(ctx context.Context, m *Member, inUse map[string]bool) (map[string]bool, error) {
	kinds, err := m.kindSettings(ctx)
	if err != nil {
		return nil, err
	}
	taken, limited := map[string]bool{}, map[string]bool{}
	err = m.client.visitMembers(ctx, func(peer *apiv1.Member) {
		for _, name := range eligibleKinds(peer, kinds) {
			taken[name] = true
			limited[name] = limited[name] || peer.Capacity > 0
		}
	})
	if err != nil {
		return nil, err
	}
	suitable := map[string]bool{}
	for _, k := range kinds {
		if inUse[k.Name] && !taken[k.Name] {
			return nil, fmt.Errorf("kind %s: %w", k.Name, ErrNoMember)
		}
		takesRoom := limited[k.Name] || k.MemberCapacity > 0          // which a request may need
		followsCaller := k.Strategy == placement.PreferLocal{}.Name() // only a request knows the place
		loadsNothing := k.Settle == placement.SettleOnPlace
		suitable[k.Name] = !takesRoom && !followsCaller && !loadsNothing
	}
	return suitable, nil
}
