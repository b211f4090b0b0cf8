// Package createlabel defines the labels with which an agent announces the kinds of its --create, so
// that berth kind apply keeps the settings that the agent needs.
//
// Each kind has one label, as in berth.create.1=doc. The kind is the value, because it may be as long
// as a whole name.
package createlabel

import (
	"maps"
	"strconv"
	"strings"

	"github.com/berth/berth/placement"
)

const prefix = "berth.create."

// Add returns a copy of labels that announces kinds. It also returns the kinds that it has omitted,
// because a member can have no more labels.
func Add(labels map[string]string, kinds []string) (all map[string]string, omitted []string) {
	all = map[string]string{}
	maps.Copy(all, labels)
	for n := 1; len(kinds) > 0 && len(all) < placement.MemberLabelsMax; n++ {
		name := prefix + strconv.Itoa(n)
		if _, taken := all[name]; !taken {
			all[name], kinds = kinds[0], kinds[1:]
		}
	}
	return all, kinds
}

// Kinds returns the kinds that a member's labels announce, in no particular order.
func Kinds(labels map[string]string) (kinds []string) {
	for name, kind := range labels {
		if strings.HasPrefix(name, prefix) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}
