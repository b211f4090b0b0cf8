package admincmd

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// memberSettings has the settings that the fact "member" lacks, by the type of their own facts.
// Programs may read the text of that fact, so it cannot grow.
var memberSettings = map[string]func(*placement.Member) string{
	"member-address": func(m *placement.Member) string { return m.Address },
	"member-caller":  func(m *placement.Member) string { return m.Caller },
	"member-kinds":   func(m *placement.Member) string { return strings.Join(m.Kinds, ",") },
	"member-labels":  func(m *placement.Member) string { return labelsText(m.Labels) },
	"member-drain":   drainSettingsText,
}

const rebalancerFact = "rebalancer"

// countsAsDifference reports whether a change affects --exit-code. f may be nil. The facts of this file
// do not, because scripts expect status 0 after a restart with another label, or with the rebalancer paused.
func countsAsDifference(f *apiv1.SnapshotDiff_FactChange) bool {
	return memberSettings[f.GetWhat()] == nil && f.GetWhat() != rebalancerFact
}

// labelsText separates the labels by spaces, because a value can contain a comma, but no space.
func labelsText(labels []placement.Label) string {
	var pairs []string
	for _, l := range labels {
		pairs = append(pairs, l.Name+"="+l.Value)
	}
	return strings.Join(pairs, " ")
}

func drainSettingsText(m *placement.Member) string {
	var parts []string
	if m.DrainRate != 0 {
		parts = append(parts, fmt.Sprintf("%d per second", m.DrainRate))
	}
	if m.Drained {
		parts = append(parts, "was draining when blocked")
	}
	return strings.Join(parts, ", ")
}

// memberSettingsChanged compares the members that are in both snapshots. Its result is not sorted.
func memberSettingsChanged(from, to *snapshot.View) (list []*apiv1.SnapshotDiff_FactChange) {
	for _, before := range from.Roster.All() {
		after := to.Roster.Find(before.ID)
		if after == nil {
			continue
		}
		for what, text := range memberSettings {
			if a, b := text(before), text(after); a != b {
				list = append(list, &apiv1.SnapshotDiff_FactChange{What: what, Name: string(before.ID), From: a, To: b})
			}
		}
	}
	return list
}

// rebalancerChanged compares the rebalancer's settings. Its result is not sorted.
func rebalancerChanged(from, to *snapshot.View) (list []*apiv1.SnapshotDiff_FactChange) {
	after := rebalancerFacts(to.Cluster.Rebalancer)
	for name, before := range rebalancerFacts(from.Cluster.Rebalancer) {
		if before != after[name] {
			list = append(list, &apiv1.SnapshotDiff_FactChange{What: rebalancerFact, Name: name, From: before, To: after[name]})
		}
	}
	return list
}

func rebalancerFacts(s placement.RebalancerSettings) map[string]string {
	return map[string]string{
		"paused":    strconv.FormatBool(s.Paused),
		"rate":      textOrDefault("%d per second", s.Rate),
		"at-once":   textOrDefault("%d", s.AtOnce),
		"within":    textOrDefault("%d%%", s.Within),
		"hold-back": textOrDefault("%v", time.Duration(s.HoldBackMs)*time.Millisecond),
	}
}

func textOrDefault[T uint32 | time.Duration](format string, value T) string {
	if value == 0 {
		return "default"
	}
	return fmt.Sprintf(format, value)
}
