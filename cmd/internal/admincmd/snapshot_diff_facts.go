package admincmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// fact identifies a record of a snapshot other than a placement, a lock or a kind.
type fact struct{ what, name string }

// facts returns a description of each alarm, block, kept identity, member, move in progress,
// revocation, server, table of a kind and setting of the cluster. The descriptions appear in the JSON
// output.
func facts(v *snapshot.View) map[fact]string {
	all := map[fact]string{}
	all[fact{"cluster", "feature-level"}] = fmt.Sprint(v.Cluster.FeatureLevel)
	all[fact{"cluster", "default-strategy"}] = v.DefaultKindSettings().Strategy
	for name, value := range snapshot.ParseServerSettings(v.Cluster.ServerSettings) {
		all[fact{"cluster", name}] = value
	}
	for a := range v.Alarms() {
		all[fact{"alarm", a.Identity.String()}] = "at " + time.UnixMilli(int64(a.Due)).UTC().Format(time.RFC3339Nano)
	}
	for b := range v.Blocks() {
		name, until := b.Identity.String(), "it is unblocked"
		if b.Member != "" {
			name = "member " + string(b.Member)
		}
		if b.Until != 0 {
			until = time.UnixMilli(int64(b.Until)).UTC().Format(time.RFC3339)
		}
		all[fact{"block", name}] = fmt.Sprintf("by %s until %s: %s", b.By, until, b.Reason)
	}
	for k := range v.KeptAfter("") {
		all[fact{"kept", k.Identity.String()}] = "since " + time.UnixMilli(int64(k.Since)).UTC().Format(time.RFC3339)
	}
	for _, m := range v.Roster.All() {
		all[fact{"member", string(m.ID)}] = fmt.Sprintf("%v, weight %d, capacity %s", m.State, m.Weight, capacityText(m.Capacity))
		if m.Cordoned {
			all[fact{"member", string(m.ID)}] += ", cordoned"
		}
	}
	for m := range v.Moves() {
		all[fact{"move", m.Identity.String()}] = "to " + string(m.To)
	}
	for id := range v.Revoked() {
		all[fact{"revocation", string(id)}] = "revoked"
	}
	for s := range v.Servers() {
		all[fact{"server", s.Name}] = "version " + s.Version + " at " + s.RaftAddress
		if s.Removed {
			all[fact{"server", s.Name}] = "removed"
		}
	}
	for kind, t := range v.KindTables() {
		if t.ID != "" {
			all[fact{"table", kind}] = "ID " + t.ID
		}
	}
	return all
}

// factsChanged returns the facts that differ, sorted. It omits members that exist in only one
// snapshot, which membersChanged reports.
func factsChanged(from, to *snapshot.View) []*apiv1.SnapshotDiff_FactChange {
	list := slices.Concat(memberSettingsChanged(from, to), rebalancerChanged(from, to))
	before, after := facts(from), facts(to)
	both := maps.Clone(before)
	maps.Copy(both, after)
	for f := range both {
		a, b := before[f], after[f]
		joinedOrGone := f.what == "member" && (a == "" || b == "")
		if a != b && !joinedOrGone {
			list = append(list, &apiv1.SnapshotDiff_FactChange{What: f.what, Name: f.name, From: a, To: b})
		}
	}
	slices.SortFunc(list, func(a, b *apiv1.SnapshotDiff_FactChange) int {
		return cmp.Or(cmp.Compare(a.What, b.What), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// factsListedMax is the number of changed facts of one type that the table shows. With one limit for
// all types, thousands of alarms would hide a changed setting.
const factsListedMax = 20

func factsTable(r *output.Rows, list []*apiv1.SnapshotDiff_FactChange) {
	if len(list) == 0 {
		return
	}
	r.Line("")
	r.Row("WHAT", "NAME", "FROM", "TO")
	listed, more := map[string]int{}, 0
	for _, f := range list {
		if listed[f.What] == factsListedMax {
			more++
			continue
		}
		listed[f.What]++
		r.Row(f.What, f.Name, f.From, f.To)
	}
	if more > 0 {
		r.Line("and %s more; -o jsonl lists all", humanize.Comma(int64(more)))
	}
}
