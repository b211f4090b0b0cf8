package isolation

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// unhealthyAfter is how many identities must fail on a member, and then succeed on another, before
	// the member is skipped. One or two can be a coincidence.
	unhealthyAfter = 3
	// skipFor is how long an unhealthy member is skipped before it is probed, and probeFor is how long
	// the probe waits for a placement. If none comes, the member counts as healthy again.
	skipFor, probeFor = 10 * time.Second, 3 * time.Second
	// provenAfter is how long an activation must run to count as a success, if the failure in question
	// was a crash.
	provenAfter = time.Second
	// healthRetention is how long the failures of a member that is not skipped are retained.
	healthRetention = 10 * time.Minute
)

// Health finds the members that keep their lease but cannot run a kind.
type Health struct {
	records map[memberKind]*healthRecord
	trails  map[placement.Identity]*trail

	disconnected  map[placement.Incarnation]lease.Instant // since when each has had no stream
	streamsSeenAt lease.Instant
}

// memberKind is the subject of a member's health.
type memberKind struct {
	member placement.Incarnation
	kind   string
}

// healthRecord is what a member has done with one kind since its last success with it.
type healthRecord struct {
	lastFailure placement.Failure
	failedAt    lease.Instant
	absent      bool // the member has had no stream for absentAfter, and has not resumed
	crashed     bool // a failure came after the confirmation
	// succeededElsewhere holds up to unhealthyAfter identities that failed on this member and then
	// succeeded on another. So neither they nor a shared dependency were at fault.
	succeededElsewhere []placement.Identity
	recovered          bool // the member has had a success, and has not failed since
	reported           bool // the log says that the cluster's feature level keeps it from being skipped

	is    placement.Health // as of the last step
	since lease.Instant    // when a step first saw that
}

// trail follows an identity whose success would be evidence.
type trail struct {
	failedOn  []*healthRecord // the members that it speaks against
	owner     *healthRecord   // the member that it speaks for, if that has a record
	confirmed bool
	at        lease.Instant // of the last failure or the confirmation
}

// NewHealth returns a tracker without evidence. It probes the members that are unhealthy in v.
func NewHealth(v *snapshot.View) *Health {
	h := &Health{records: map[memberKind]*healthRecord{}, trails: map[placement.Identity]*trail{}}
	for m := range v.Members() {
		h.track(m)
	}
	return h
}

// track adds a record for each kind for which m is unhealthy, unless there is one.
func (h *Health) track(m *placement.Member) {
	for _, k := range m.Unhealthy {
		if subject := (memberKind{m.Incarnation, k.Kind}); h.records[subject] == nil {
			h.records[subject] = &healthRecord{}
		}
	}
}

// Observe records the evidence in a change. responsive reports whether a member renews its lease.
// One that does not is about to expire, and says nothing about its health.
func (h *Health) Observe(c *fsm.Change, responsive func(placement.Incarnation) bool, now lease.Instant) {
	if c.Type == fsm.MemberChanged {
		h.track(c.Member)
	}
	failed := c.Failed != nil && c.Failed.Code.Crash()
	if c.Type != fsm.PlacementChanged || (!failed && len(h.records) == 0) {
		return
	}
	id, subject := c.Identity, memberKind{c.Before.Owner, c.Identity.Kind}
	t := h.trails[id]
	if t == nil && !failed && c.Cause != fsm.CauseConfirm {
		return
	}
	if t == nil || (failed && t.confirmed) {
		t = &trail{}
		delete(h.trails, id)
	}
	switch {
	case c.Cause == fsm.CauseFail && c.Entry.Phase != placement.Pending:
		delete(h.trails, id) // it failed everywhere
	case failed && responsive(subject.member):
		r := h.records[subject]
		if r == nil || r.recovered {
			r = &healthRecord{}
			h.records[subject] = r
		}
		r.lastFailure = placement.Failure{Code: c.Failed.Code, Text: strings.Clone(c.Failed.Text)}
		r.failedAt, r.crashed = now, r.crashed || c.Before.Phase == placement.Settled
		if !slices.Contains(t.failedOn, r) {
			t.failedOn = append(t.failedOn, r)
		}
		t.at, h.trails[id] = now, t
	case c.Cause == fsm.CauseConfirm:
		t.owner, t.confirmed, t.at = h.records[subject], true, now
		ownerCrashed := t.owner != nil && t.owner.crashed
		if ownerCrashed || slices.ContainsFunc(t.failedOn, func(r *healthRecord) bool { return r.crashed }) {
			h.trails[id] = t
		} else {
			h.succeeded(id, t)
		}
	}
}

// succeeded counts the success of an identity for its owner, and against those on which it failed.
func (h *Health) succeeded(id placement.Identity, t *trail) {
	delete(h.trails, id)
	for _, r := range t.failedOn {
		if r != t.owner && len(r.succeededElsewhere) < unhealthyAfter && !slices.Contains(r.succeededElsewhere, id) {
			r.succeededElsewhere = append(r.succeededElsewhere, id)
		}
	}
	if t.owner != nil {
		t.owner.recovered = true
	}
}

// HealthChange is a command with the facts for its log message.
type HealthChange struct {
	fsm.SetHealth
	Member      placement.MemberID
	LastFailure placement.Failure
}

// Step returns at most one batch of the changes that are due. A later step repeats one that fails.
// Below [fsm.LifecycleLevel] the changes cannot be applied, so it returns each only once.
func (h *Health) Step(v *snapshot.View, now lease.Instant) (due []HealthChange) {
	for id, t := range h.trails {
		if t.confirmed && now.Sub(t.at) >= provenAfter {
			h.succeeded(id, t)
		}
	}
	maps.DeleteFunc(h.trails, func(_ placement.Identity, t *trail) bool {
		return len(h.records) == 0 || now.Sub(t.at) > 2*skipFor // no caller has placed it again
	})
	for subject, r := range h.records {
		m := v.Incarnation(subject.member)
		outdated := r.recovered || now.Sub(r.failedAt) > healthRetention
		if m == nil || !m.State.Alive() || (m.Health(subject.kind) == placement.Healthy && outdated) {
			delete(h.records, subject)
			continue
		}
		is := m.Health(subject.kind)
		next := r.nextWithoutStream(is)
		if _, disconnected := h.disconnected[subject.member]; !disconnected {
			// The owner of a kind that settles on placement confirms nothing, so no probe could succeed.
			r.recovered = r.recovered || r.absent || v.KindSettings(subject.kind).Settle == placement.SettleOnPlace
			r.absent = false
			next = r.next(is, now)
		}
		if next != is && len(due) < placement.BatchCommandsMax && (!r.reported || v.Cluster.FeatureLevel >= fsm.LifecycleLevel) {
			r.reported = true
			command := fsm.SetHealth{Incarnation: subject.member, Kind: subject.kind, Health: next}
			due = append(due, HealthChange{command, m.ID, r.lastFailure})
		}
	}
	return due
}

// next returns the health that a member should have, given the one that it has.
func (r *healthRecord) next(is placement.Health, now lease.Instant) placement.Health {
	if is != r.is {
		r.is, r.since = is, now
	}
	passedProbe := is == placement.Probing && now.Sub(r.since) >= probeFor
	r.recovered = r.recovered || passedProbe
	switch {
	case r.recovered:
		return placement.Healthy
	case is == placement.Healthy && len(r.succeededElsewhere) == unhealthyAfter:
		return placement.Unhealthy
	case is == placement.Unhealthy && now.Sub(r.since) >= skipFor:
		r.is = placement.Probing // the probe may be used up before the next step
		r.since = now
		return placement.Probing
	}
	return is
}
