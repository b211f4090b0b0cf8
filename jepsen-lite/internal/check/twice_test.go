package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/replay"
)

func TestAppliedTwice(t *testing.T) {
	settled := func(index uint64) replay.Carried { return replay.Carried{Index: index, Placed: "cart/1"} }
	lost := func(index uint64) replay.Carried {
		return replay.Carried{Index: index, Placed: "cart/1", Unconfirmed: true}
	}
	for name, tt := range map[string]struct {
		carried []replay.Carried
		want    [2]uint64
	}{
		"once":                     {carried: []replay.Carried{settled(3)}},
		"after two without effect": {carried: []replay.Carried{settled(9), lost(3), lost(5)}},
		"after a settled one":      {[]replay.Carried{lost(9), settled(5), lost(3)}, [2]uint64{5, 9}},
		"another request twice":    {[]replay.Carried{{Index: 3}, {Index: 5}}, [2]uint64{3, 5}},
	} {
		if first, second, ok := appliedTwice(tt.carried); [2]uint64{first, second} != tt.want || ok != (first != 0) {
			t.Errorf("%s: appliedTwice = %d, %d, %t; want %v", name, first, second, ok, tt.want)
		}
	}
}
