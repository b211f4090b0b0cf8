// Package tally groups counts of placements by kind, member, phase and label, and computes each
// group's share. Servers use it for the call Count. The command line uses it if it must count a list
// itself, so both give the same result.
package tally

import (
	"fmt"
	"slices"
	"strings"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// The dimensions. A label's name follows LabelPrefix.
const (
	Kind        = "kind"
	Member      = "member"
	Phase       = "phase"
	LabelPrefix = "label:"
)

// Limits of one count, which bound the memory for its response.
const (
	DimensionsMax = 8
	groupsMax     = 200_000
)

// Grouping lists the dimensions of a count, in the order in which they sort its groups.
type Grouping []string

// ParseGrouping validates dimensions, and drops repeated ones. Only a label's name is case-sensitive.
func ParseGrouping(dimensions []string) (by Grouping, err error) {
	if len(dimensions) > DimensionsMax {
		return nil, fmt.Errorf("%d dimensions, at most %d are allowed", len(dimensions), DimensionsMax)
	}
	for _, text := range dimensions {
		word, name, hasName := strings.Cut(text, ":")
		dimension, name := strings.ToLower(strings.TrimSpace(word)), strings.TrimSpace(name)
		switch validName := name != "" && len(name) <= placement.LabelBytesMax; {
		case dimension+":" == LabelPrefix && validName:
			dimension = LabelPrefix + name
		case hasName || !slices.Contains([]string{Kind, Member, Phase}, dimension):
			return nil, fmt.Errorf("%.80q is not kind, member, phase or label:NAME", text)
		}
		if !by.Has(dimension) {
			by = append(by, dimension)
		}
	}
	return by, nil
}

// Has reports whether the grouping includes a dimension.
func (by Grouping) Has(dimension string) bool { return slices.Contains(by, dimension) }

// ByOwner reports whether the groups depend on the owner. Only such groups have shares.
func (by Grouping) ByOwner() bool {
	return slices.ContainsFunc(by, func(dimension string) bool { return dimension != Kind && dimension != Phase })
}

// Values returns a group's value in each dimension.
func (by Grouping) Values(g *apiv1.CountGroup) []string {
	key := by.keyOf(Cell{Kind: g.Kind, Member: g.Member, Phase: g.Phase}, g.Labels)
	return key[:len(by)]
}

// groupKey has a group's value in each dimension.
type groupKey [DimensionsMax]string

// keyOf returns the key of a cell's group. labels are those of the cell's owner.
func (by Grouping) keyOf(c Cell, labels map[string]string) (key groupKey) {
	for i, dimension := range by {
		switch dimension {
		case Kind:
			key[i] = c.Kind
		case Member:
			key[i] = c.Member
		case Phase:
			key[i] = strings.ToLower(c.Phase.String())
		default:
			key[i] = labels[dimension[len(LabelPrefix):]]
		}
	}
	return key
}

// newGroup returns an empty group. It is the inverse of [Grouping.Values].
func (by Grouping) newGroup(key groupKey) *apiv1.CountGroup {
	g := &apiv1.CountGroup{Count: new(uint32)}
	for i, dimension := range by {
		switch dimension {
		case Kind:
			g.Kind = key[i]
		case Member:
			g.Member = key[i]
		case Phase:
			g.Phase = apiv1.Placement_Phase(apiv1.Placement_Phase_value[strings.ToUpper(key[i])])
		default:
			if g.Labels == nil {
				g.Labels = map[string]string{}
			}
			g.Labels[dimension[len(LabelPrefix):]] = key[i]
		}
	}
	return g
}
