package watch

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
)

// describeHealth returns the reason of an event that changed a member's health.
func describeHealth(h *fsm.HealthChange) string {
	if h.Healthy {
		return "healthy again for kind " + h.Kind
	}
	return "unhealthy for kind " + h.Kind
}

// describeSettings returns the reason of a KIND_CHANGED event, such as "attempts 3 -> 5".
func describeSettings(c *fsm.SettingsChange) string {
	var parts []string
	if c.Created {
		parts = append(parts, "created")
	}
	before := settingTexts(&c.Before)
	for i, after := range settingTexts(&c.After) {
		if after != before[i] {
			parts = append(parts, fmt.Sprintf("%s %s -> %s", after.name, before[i].value, after.value))
		}
	}
	return strings.Join(parts, ", ")
}

// settingText is one setting of a kind, named like its flag in berth kind set.
type settingText struct{ name, value string }

func settingTexts(s *placement.KindSettings) []settingText {
	var labels []string
	for _, l := range s.Required() {
		labels = append(labels, l.Name+"="+l.Value)
	}
	rebalance := "off"
	if s.Rebalance {
		rebalance = "on"
	}
	return []settingText{
		{"strategy", s.Strategy},
		{"attempts", fmt.Sprint(s.Attempts)},
		{"settle", s.Settle.String()},
		{"require", cmp.Or(strings.Join(labels, ","), "none")},
		{"member-capacity", textOr(s.MemberCapacity, "unlimited")},
		{"confirm-within", textOr(time.Duration(s.ConfirmMs)*time.Millisecond, "default")},
		{"min-members", textOr(s.MinMembers, "none")},
		{"rebalance", rebalance},
		{"rebalance-by", string(cmp.Or(s.RebalanceBy, placement.RebalanceByIdentities))},
	}
}

// textOr formats a value, or returns unset if it is zero.
func textOr[T uint32 | time.Duration](value T, unset string) string {
	if value == 0 {
		return unset
	}
	return fmt.Sprint(value)
}
