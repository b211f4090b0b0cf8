package alarms

import (
	"math"

	"github.com/berth/berth/snapshot"
)

// capacityRoom returns how many more identities of a kind alarms may wake. They leave the last tenth
// of the members' capacity to requests. If no member is eligible, it sets no limit.
func capacityRoom(v *snapshot.View, kind string) int {
	perKind := v.KindSettings(kind).MemberCapacity
	var capacity, free int64
	for _, m := range v.Eligible(nil, kind) {
		switch {
		case m.Capacity == 0 && perKind == 0:
			return math.MaxInt
		case m.Capacity == 0 || perKind == 0:
			capacity += int64(max(m.Capacity, perKind))
		default:
			capacity += int64(min(m.Capacity, perKind))
		}
	}
	if capacity == 0 {
		return math.MaxInt
	}
	_, rooms := v.WithRoom(kind)
	for _, n := range rooms {
		free += int64(n)
	}
	return int(min(max(0, free-capacity/10), math.MaxInt))
}
