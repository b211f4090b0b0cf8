package admincmd

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/parse"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// A kindField is one setting of a kind, as berth kind apply reads and prints it.
type kindField struct {
	key   string // the JSON name of the field in apiv1.Kind
	parse func(*placement.KindSettings, *yaml.Node) error
	text  func(*apiv1.Kind) string
}

var kindFields = []kindField{
	{"strategy", parseStrategy, (*apiv1.Kind).GetStrategy},
	{"attempts", parseAttempts, func(k *apiv1.Kind) string { return fmt.Sprint(k.Attempts) }},
	{"settle", parseSettle, (*apiv1.Kind).GetSettle},
	{"require", parseRequire, func(k *apiv1.Kind) string { return requireText(k.Require) }},
	{"memberCapacity", parseMemberCapacity, func(k *apiv1.Kind) string { return numberOr(k.MemberCapacity, "unlimited") }},
	{"confirmWithin", parseConfirmWithin, func(k *apiv1.Kind) string { return confirmText(k.ConfirmWithin) }},
	{"minMembers", parseMinMembers, func(k *apiv1.Kind) string { return numberOr(k.MinMembers, "none") }},
	{"rebalance", parseRebalance, func(k *apiv1.Kind) string { return strconv.FormatBool(k.Rebalance) }},
	{"rebalanceBy", parseRebalanceBy, rebalanceByText},
}

func numberOr(n uint32, zero string) string {
	if n == 0 {
		return zero
	}
	return fmt.Sprint(n)
}

func rebalanceByText(k *apiv1.Kind) string {
	return cmp.Or(k.RebalanceBy, string(placement.RebalanceByIdentities))
}

func parseStrategy(s *placement.KindSettings, n *yaml.Node) (err error) {
	s.Strategy, err = enumOf(n, placement.StrategyNames()...)
	return err
}

func parseAttempts(s *placement.KindSettings, n *yaml.Node) error {
	attempts, err := numberOf(n, 1, placement.AttemptsMax)
	s.Attempts = uint8(attempts)
	return err
}

func parseSettle(s *placement.KindSettings, n *yaml.Node) error {
	mode, err := enumOf(n, placement.SettleOnConfirm.String(), placement.SettleOnPlace.String())
	s.Settle = placement.SettleModeNamed(mode)
	return err
}

func parseMemberCapacity(s *placement.KindSettings, n *yaml.Node) (err error) {
	if isWord(n, "unlimited") {
		return nil
	}
	s.MemberCapacity, err = numberOf(n, 0, math.MaxUint32)
	return err
}

func parseMinMembers(s *placement.KindSettings, n *yaml.Node) (err error) {
	if isWord(n, "none") {
		return nil
	}
	s.MinMembers, err = numberOf(n, 0, placement.MinMembersMax)
	return err
}

func parseRebalanceBy(s *placement.KindSettings, n *yaml.Node) error {
	by, err := enumOf(n, string(placement.RebalanceByIdentities), string(placement.RebalanceByRequests))
	s.RebalanceBy = placement.RebalanceBy(by)
	return err
}

func parseRebalance(s *placement.KindSettings, n *yaml.Node) error {
	text, err := cli.ScalarText(n)
	if err != nil {
		return err
	}
	if s.Rebalance, err = cli.ParseBool(text); err != nil {
		return fmt.Errorf("%.80q: must be true or false", text)
	}
	return nil
}

func parseConfirmWithin(s *placement.KindSettings, n *yaml.Node) error {
	if isWord(n, "default") {
		return nil
	}
	text, err := cli.ScalarText(n)
	if err != nil {
		return err
	}
	d, err := parse.Duration(text)
	if err != nil {
		return fmt.Errorf("%.80q: %w", text, err)
	}
	const shortest, longest = placement.ConfirmMsMin * time.Millisecond, placement.ConfirmMsMax * time.Millisecond
	inRange := d == 0 || (d >= shortest && d <= longest)
	if !inRange || d%time.Millisecond != 0 {
		return fmt.Errorf("%.80q: must be 0, or %v to %v in whole milliseconds", text, shortest, longest)
	}
	s.ConfirmMs = uint32(d.Milliseconds())
	return nil
}

func parseRequire(s *placement.KindSettings, n *yaml.Node) error {
	if isWord(n, "none") {
		return nil
	}
	n = cli.ResolveAlias(n)
	if n.Kind != yaml.MappingNode {
		return errors.New("want labels such as {zone: a}, or {} for none")
	}
	if count := len(n.Content) / 2; count > placement.RequireMax {
		return fmt.Errorf("%d labels, at most %d are allowed", count, placement.RequireMax)
	}
	var labels []placement.Label
	for pair := range slices.Chunk(n.Content, 2) {
		name := cli.ResolveAlias(pair[0]).Value
		if name == "" {
			return errors.New("a label has no name")
		}
		value, err := cli.ScalarText(pair[1])
		if err != nil {
			return fmt.Errorf("label %.80q: %w", name, err)
		}
		labels = append(labels, placement.Label{Name: name, Value: value})
	}
	var only placement.KindSettings
	copy(only.Require[:], labels)
	if invalid, ok := errors.AsType[*placement.KindError](only.Validate()); ok {
		return errors.New(invalid.Rule)
	}
	s.Require = only.Require
	return nil
}

// isWord reports whether n is the word that the command prints for a setting's zero value.
func isWord(n *yaml.Node, word string) bool {
	_, err := enumOf(n, word)
	return err == nil
}

func enumOf(n *yaml.Node, names ...string) (string, error) {
	text, err := cli.ScalarText(n)
	if err != nil {
		return "", err
	}
	name, ok := parse.Enum(text, names...)
	if !ok {
		return "", fmt.Errorf("%.80q: must be one of %s", text, strings.Join(names, ", "))
	}
	return name, nil
}

// numberOf parses a decimal number. As in a flag, 010 is ten, and 10_000 is valid.
func numberOf(n *yaml.Node, least, most uint64) (uint32, error) {
	text, err := cli.ScalarText(n)
	if err != nil {
		return 0, err
	}
	number, err := strconv.ParseUint(strings.ReplaceAll(strings.TrimSpace(text), "_", ""), 10, 32)
	if err != nil || number < least || number > most {
		return 0, fmt.Errorf("%.80q: must be a whole number from %d to %d, in digits only", text, least, most)
	}
	return uint32(number), nil
}
