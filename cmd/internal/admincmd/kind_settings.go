package admincmd

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// kindSettings converts a kind's settings to their API message.
func kindSettings(name string, s placement.KindSettings) *apiv1.Kind {
	k := &apiv1.Kind{
		Name:           name,
		Strategy:       s.Strategy,
		Attempts:       uint32(s.Attempts),
		Settle:         s.Settle.String(),
		MemberCapacity: s.MemberCapacity,
		Rebalance:      s.Rebalance,
	}
	k.MinMembers = s.MinMembers
	k.RebalanceBy = string(s.RebalanceBy)
	for _, l := range s.Required() {
		if k.Require == nil {
			k.Require = map[string]string{}
		}
		k.Require[l.Name] = l.Value
	}
	if s.ConfirmMs != 0 {
		k.ConfirmWithin = durationpb.New(time.Duration(s.ConfirmMs) * time.Millisecond)
	}
	return k
}

// defaultKind returns a kind that has the default settings of a cluster with that default strategy.
func defaultKind(name, strategy string) *apiv1.Kind {
	defaults := placement.KindSettings{Strategy: strategy}
	defaults.Normalize()
	return kindSettings(name, defaults)
}

// customSettings returns the kinds whose settings differ from the defaults.
func customSettings(v *snapshot.View) (list []*apiv1.Kind) {
	plain := v.DefaultKindSettings()
	for name := range v.Kinds() {
		if s := v.KindSettings(name); s != plain {
			list = append(list, kindSettings(name, s))
		}
	}
	return list
}

// settingsChanged returns the kinds whose settings differ between two snapshots.
func settingsChanged(from, to *snapshot.View) (list []*apiv1.SnapshotDiff_KindChange) {
	names := slices.Concat(slices.Collect(from.Kinds()), slices.Collect(to.Kinds()))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if a, b := from.KindSettings(name), to.KindSettings(name); a != b {
			list = append(list, &apiv1.SnapshotDiff_KindChange{From: kindSettings(name, a), To: kindSettings(name, b)})
		}
	}
	return list
}

func settingsHeader(r *output.Rows) {
	r.Row("KIND", "STRATEGY", "ATTEMPTS", "SETTLE", "REQUIRE", "MEMBER CAPACITY", "CONFIRM WITHIN", "REBALANCE", "MIN MEMBERS")
}

func settingsRow(r *output.Rows, k *apiv1.Kind) {
	r.Row(k.Name, k.Strategy, k.Attempts, k.Settle, requireText(k.Require),
		capacityText(k.MemberCapacity), confirmText(k.ConfirmWithin), rebalanceText(k), minMembersText(k))
}
