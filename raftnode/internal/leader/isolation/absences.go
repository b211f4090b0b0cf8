package isolation

import (
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// absentAfter is how long a member may have no stream before it is skipped. The default lease has
	// expired by then, so only a longer lease needs this.
	absentAfter = 7 * time.Second
	// absenceInterval is how often the streams of all members are checked.
	absenceInterval = 250 * time.Millisecond
)

// failureAbsent is the reason in the log.
var failureAbsent = placement.Failure{Code: placement.FailureTimeout, Text: "it has no stream to the leader"}

// ObserveStreams records which members have no stream. Call it before each [Health.Step], which
// makes those members unhealthy for all their kinds until they resume.
func (h *Health) ObserveStreams(v *snapshot.View, connected func(placement.Incarnation) bool, now lease.Instant) {
	if h.disconnected != nil && now.Sub(h.streamsSeenAt).Abs() < absenceInterval {
		return
	}
	before := h.disconnected
	h.disconnected, h.streamsSeenAt = map[placement.Incarnation]lease.Instant{}, now
	for m := range v.Members() {
		if !m.State.Alive() || connected(m.Incarnation) {
			continue
		}
		since, ok := before[m.Incarnation]
		if !ok {
			since = now
		}
		h.disconnected[m.Incarnation] = since
		if now.Sub(since) >= absentAfter && m.TakesPlacements() {
			h.recordAbsence(m, now)
		}
	}
}

// recordAbsence replaces the evidence about m, so that m is healthy as soon as it resumes.
func (h *Health) recordAbsence(m *placement.Member, now lease.Instant) {
	for _, kind := range m.Kinds {
		subject := memberKind{m.Incarnation, kind}
		if r := h.records[subject]; r == nil || !r.absent {
			h.records[subject] = &healthRecord{absent: true, lastFailure: failureAbsent, failedAt: now}
		}
	}
}

// nextWithoutStream is like next for a member that has no stream. A probe would only delay a caller.
func (r *healthRecord) nextWithoutStream(is placement.Health) placement.Health {
	if r.absent {
		return placement.Unhealthy
	}
	return is
}
