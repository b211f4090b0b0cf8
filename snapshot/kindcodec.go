package snapshot

import (
	"cmp"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// kindMessage encodes a kind. s is zero for a kind with default settings.
func kindMessage(number int, name string, s *placement.KindSettings) *snapshotpb.Kind {
	k := &snapshotpb.Kind{
		Number: uint32(number), Name: name, Strategy: s.Strategy, Attempts: uint32(s.Attempts),
		MemberCapacity: s.MemberCapacity, ConfirmMs: s.ConfirmMs,
		Rebalance: s.Rebalance, RebalanceBy: string(s.RebalanceBy),
	}
	k.MinMembers = s.MinMembers
	if s.Settle != placement.SettleOnConfirm { // omit the default, as files from before this field did
		k.Settle = uint32(s.Settle)
	}
	for _, l := range s.Required() {
		k.Require = append(k.Require, &snapshotpb.Label{Name: l.Name, Value: l.Value})
	}
	return k
}

// settingsOf decodes the settings of a kind. ok is false if it requires too many labels.
func settingsOf(k *snapshotpb.Kind, defaultStrategy string) (s placement.KindSettings, ok bool) {
	s = placement.KindSettings{
		Strategy: cmp.Or(k.Strategy, defaultStrategy), Attempts: uint8(min(k.Attempts, 255)),
		Settle:         placement.SettleMode(min(k.Settle, 255)),
		MemberCapacity: k.MemberCapacity, ConfirmMs: k.ConfirmMs, Rebalance: k.Rebalance, RebalanceBy: placement.RebalanceBy(k.RebalanceBy),
	}
	s.MinMembers = k.MinMembers
	for i, l := range k.Require {
		if i == len(s.Require) {
			return s, false
		}
		s.Require[i] = placement.Label{Name: l.GetName(), Value: l.GetValue()}
	}
	s.Normalize()
	return s, true
}
