package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	// AttemptsDefault is the default for KindSettings.Attempts.
	AttemptsDefault = 3
	// StrategyBytesMax is the maximum length of a strategy name, in bytes.
	StrategyBytesMax = 64
	// RequireMax is the maximum number of labels that a kind may require. The labels are a small
	// array so that settings are values that can be copied and compared with ==.
	RequireMax = 4
	// ConfirmMsMin and ConfirmMsMax bound the confirmation timeout. A shorter timeout would expire
	// before a response could arrive, and after a longer one no caller would still be waiting.
	ConfirmMsMin, ConfirmMsMax = 100, 600_000
	// MinMembersMax is the maximum of KindSettings.MinMembers. No cluster has more members.
	MinMembersMax = 100_000
)

// SettleMode determines when a placement becomes settled. The values are stored in the log and in
// snapshots, and must never be renumbered.
type SettleMode uint8

// The settle modes.
const (
	// SettleOnConfirm settles a placement when the owner confirms that it has activated it.
	SettleOnConfirm SettleMode = 1
	// SettleOnPlace settles a placement as soon as the owner is chosen. The owner activates the
	// identity on first use.
	SettleOnPlace SettleMode = 2
)

var settleModes = [...]string{"", "on-confirm", "on-place"}

// String returns the mode's name in lower case, or "" for the zero value.
func (s SettleMode) String() string {
	if int(s) < len(settleModes) {
		return settleModes[s]
	}
	return "unknown"
}

// SettleModeNamed returns the mode with the given name, or zero if there is none.
func SettleModeNamed(word string) SettleMode {
	return SettleMode(max(0, slices.Index(settleModes[:], word)))
}

// KindSettings determine how the identities of a kind are placed.
type KindSettings struct {
	// Strategy is the name of the strategy that chooses the owner. Empty means [StrategyDefault].
	Strategy string
	// Attempts is the number of candidates that a placement is offered to before it fails, 1 to
	// [AttemptsMax]. Zero means [AttemptsDefault].
	Attempts uint8
	// Settle determines when a placement becomes settled. Zero means [SettleOnConfirm].
	Settle SettleMode
	// Require lists the labels that a member must have to be eligible for the kind. Zero-valued
	// elements are unused.
	Require [RequireMax]Label
	// MemberCapacity is the maximum number of identities of the kind that one member may own. Zero
	// means no limit.
	MemberCapacity uint32
	// ConfirmMs is the confirmation timeout in milliseconds, [ConfirmMsMin] to [ConfirmMsMax]. Zero
	// means the servers' configured activation timeout.
	ConfirmMs uint32
	// Rebalance lets the leader move identities of the kind to even out the members.
	Rebalance bool
	// MinMembers is the number of eligible members that the kind needs before its first identity is
	// placed. After that, it applies again only once all its members were down. Zero and one
	// mean no minimum.
	MinMembers uint32
	// RebalanceBy is what the leader evens out if Rebalance is set. Empty means
	// [RebalanceByIdentities].
	RebalanceBy RebalanceBy
}

// Normalize fills in the defaults and sorts the labels, so that equivalent settings compare equal.
func (s *KindSettings) Normalize() {
	if s.Strategy == "" {
		s.Strategy = StrategyDefault
	}
	if s.Attempts == 0 {
		s.Attempts = AttemptsDefault
	}
	if s.Settle == 0 {
		s.Settle = SettleOnConfirm
	}
	if s.MinMembers == 1 {
		s.MinMembers = 0
	}
	if s.RebalanceBy == RebalanceByIdentities {
		s.RebalanceBy = ""
	}
	s.sortRequired()
}

// sortRequired sorts the required labels, with unused elements last.
func (s *KindSettings) sortRequired() {
	slices.SortFunc(s.Require[:], func(a, b Label) int {
		switch none := (Label{}); {
		case a == b:
			return 0
		case a == none:
			return 1
		case b == none:
			return -1
		}
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Value, b.Value))
	})
}

// Over returns s with each zero field replaced by the corresponding field of old.
func (s KindSettings) Over(old KindSettings) KindSettings {
	if s.Strategy == "" {
		s.Strategy = old.Strategy
	}
	if s.Attempts == 0 {
		s.Attempts = old.Attempts
	}
	if s.Settle == 0 {
		s.Settle = old.Settle
	}
	if s.Require == ([RequireMax]Label{}) {
		s.Require = old.Require
	}
	if s.MemberCapacity == 0 {
		s.MemberCapacity = old.MemberCapacity
	}
	if s.ConfirmMs == 0 {
		s.ConfirmMs = old.ConfirmMs
	}
	s.Rebalance = s.Rebalance || old.Rebalance
	s.RebalanceBy = cmp.Or(s.RebalanceBy, old.RebalanceBy)
	if s.MinMembers == 0 {
		s.MinMembers = old.MinMembers
	}
	s.sortRequired()
	return s
}

// RebalancesRequests reports whether the rebalancer is on, and evens out requests.
func (s KindSettings) RebalancesRequests() bool {
	return s.Rebalance && s.RebalanceBy == RebalanceByRequests
}

// Required returns the labels that a member must have. The labels in s must be sorted, and the
// result aliases s.
func (s *KindSettings) Required() []Label {
	for i, l := range s.Require {
		if l == (Label{}) {
			return s.Require[:i]
		}
	}
	return s.Require[:]
}

// Missing returns the first required label that m lacks. ok is false if m has all of them.
func (s *KindSettings) Missing(m *Member) (l Label, ok bool) {
	for _, l := range s.Require {
		if l != (Label{}) && !slices.Contains(m.Labels, l) {
			return l, true
		}
	}
	return Label{}, false
}

// Validate returns a [*KindError] for the first rule that s violates, or nil. It does not check
// that the strategy exists, because that depends on the version.
func (s *KindSettings) Validate() error {
	if len(s.Strategy) > StrategyBytesMax {
		return &KindError{"strategy", fmt.Sprintf("%d bytes, at most %d are allowed", len(s.Strategy), StrategyBytesMax)}
	}
	if !printable(s.Strategy) {
		return &KindError{"strategy", "it has a space, a control character or bytes that are not UTF-8"}
	}
	if s.Attempts > AttemptsMax {
		return &KindError{"attempts", fmt.Sprintf("%d exceeds the maximum of %d", s.Attempts, AttemptsMax)}
	}
	if int(s.Settle) >= len(settleModes) {
		return &KindError{"settle", fmt.Sprintf("unknown mode %d", s.Settle)}
	}
	if s.MinMembers > MinMembersMax {
		return &KindError{"min members", fmt.Sprintf("%d exceeds the maximum of %d", s.MinMembers, MinMembersMax)}
	}
	if by := s.RebalanceBy; by != "" && by != RebalanceByIdentities && by != RebalanceByRequests {
		return &KindError{"rebalance by", fmt.Sprintf("%.80q is neither %s nor %s", by, RebalanceByIdentities, RebalanceByRequests)}
	}
	ordered := *s
	ordered.sortRequired()
	if rule := labelsRule(ordered.Required()); rule != "" {
		return &KindError{"require", rule}
	}
	if s.ConfirmMs != 0 && (s.ConfirmMs < ConfirmMsMin || s.ConfirmMs > ConfirmMsMax) {
		return &KindError{"confirm time", fmt.Sprintf("%d ms, %d to %d are allowed", s.ConfirmMs, ConfirmMsMin, ConfirmMsMax)}
	}
	return nil
}
