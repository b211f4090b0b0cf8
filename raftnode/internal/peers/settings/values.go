package settings

import (
	"maps"
	"slices"
	"strings"

	"github.com/berth/berth/snapshot"
)

// Values holds settings by the name of their flag. Neither a name nor a value contains a space.
type Values map[string]string

// Parse is the inverse of [Values.String]. It keeps the names that only a newer version knows.
func Parse(text string) Values { return snapshot.ParseServerSettings(text) }

// String returns the stored form, as in "member-ttl=1m0s timing=wan". Equal values have the same text.
func (v Values) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(v)) {
		pairs = append(pairs, name+"="+v[name])
	}
	return strings.Join(pairs, " ")
}

// Over returns v, with the values of base for the settings that v lacks.
func (v Values) Over(base Values) Values {
	merged := Values{}
	maps.Copy(merged, base)
	maps.Copy(merged, v)
	return merged
}

// agreed returns the settings that have the same value in all lists that contain them.
func agreed(lists []Values) Values {
	result := Values{}
	for _, list := range lists {
		maps.Copy(result, list)
	}
	for _, list := range lists {
		for name, value := range list {
			if result[name] != value {
				delete(result, name)
			}
		}
	}
	return result
}
