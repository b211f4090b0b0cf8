package rebalance

import (
	"fmt"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// probationFactor is for how long newcomers are on probation after one has ended, in hold-back times
// or member TTLs, whichever is longer.
const probationFactor = 4

// hostTracker follows the members of one kind.
//
// A member is a newcomer until it has been connected for the hold-back time, and the kind waits for
// it. If a newcomer ends, it may be in a crash loop, and the kind could wait for ever. So newcomers
// are then on probation for a while: the kind neither waits for them nor moves to them.
type hostTracker struct {
	list          []*host // sorted by name
	byIncarnation map[placement.Incarnation]*host
	changed       change // the latest that did not concern a newcomer
	probation     bool
	probationEnd  lease.Instant
	// leftOut describes what a live member has to do to take part, if there is such a member.
	leftOut string
}

// host is an incarnation that hosts the kind.
type host struct {
	member   *placement.Member
	newcomer bool
	since    lease.Instant // since when a newcomer has been connected
}

// change is a change of a kind's members.
type change struct {
	at   lease.Instant
	what string
}

// update compares the members with those of the previous call. It reports whether those that take
// part have changed, other than by a newcomer's joining or ending.
func (t *hostTracker) update(in *Input, kind string, holdBack, memberTTL time.Duration) (changed bool) {
	old, previous, first := t.byIncarnation, t.list, t.byIncarnation == nil
	t.list, t.byIncarnation = make([]*host, 0, len(old)), make(map[placement.Incarnation]*host, len(old))
	record := func(what string) { t.changed, changed = change{in.Now, what}, true }
	if first {
		record("the rebalancer began to watch them")
	}
	settings := in.View.KindSettings(kind)
	for _, m := range in.View.Roster.All() {
		if _, missing := settings.Missing(m); missing || !m.Hosts(kind) {
			continue
		}
		h := old[m.Incarnation]
		switch {
		case h == nil:
			h = &host{newcomer: !first, since: in.Now}
		case h.member.State != m.State && !h.newcomer:
			record(fmt.Sprintf("%s became %v", m.ID, m.State))
		case h.member.Cordoned != m.Cordoned && !h.newcomer:
			record(fmt.Sprintf("the cordon of %s changed", m.ID))
		case h.member.State != m.State, h.member.Cordoned != m.Cordoned, h.newcomer && !in.Connected(m.Incarnation):
			h.since = in.Now
		case h.newcomer && in.Now >= h.since.Add(holdBack):
			h.newcomer, changed = false, true
		}
		h.member = m
		t.list, t.byIncarnation[m.Incarnation] = append(t.list, h), h
	}
	for _, h := range previous {
		switch {
		case t.byIncarnation[h.member.Incarnation] != nil:
		case h.newcomer:
			t.probationEnd = in.Now.Add(probationFactor * max(holdBack, memberTTL))
		default:
			record(fmt.Sprintf("%s ended", h.member.ID))
		}
	}
	t.probation = in.Now < t.probationEnd
	t.leftOut = t.describeLeftOut(in.Now, kind, holdBack)
	return changed
}

// onProbation reports whether a member is ignored for now.
func (t *hostTracker) onProbation(inc placement.Incarnation) bool {
	h := t.byIncarnation[inc]
	return t.probation && h != nil && h.newcomer
}

// lastChange returns the change from which the hold-back time counts.
func (t *hostTracker) lastChange() change {
	last := t.changed
	for _, h := range t.list {
		if h.newcomer && !t.probation && h.since >= last.at {
			last = change{h.since, fmt.Sprintf("%s joined", h.member.ID)}
		}
	}
	return last
}

func (t *hostTracker) describeLeftOut(now lease.Instant, kind string, holdBack time.Duration) string {
	for _, h := range t.list {
		switch m := h.member; {
		case !m.TakesPlacements():
		case t.onProbation(m.Incarnation):
			return fmt.Sprintf("%s to stay up, because a member ended soon after it joined%s", m.ID, left(now, h.since.Add(holdBack)))
		case m.Health(kind) != placement.Healthy:
			return fmt.Sprintf("%s to become healthy", m.ID)
		}
	}
	return ""
}
