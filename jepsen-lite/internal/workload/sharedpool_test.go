package workload

import (
	"slices"
	"testing"
)

// Pools with the same clock offer the same keys at any time, replace them later, and list all past
// keys.
func TestSharedPool_RotatesKeys(t *testing.T) {
	var now int64
	c := sharedPool{func() int64 { return now }}
	var all []string
	for _, now = range []int64{0, int64(sharedPeriod), 3*int64(sharedPeriod) - 1} {
		current := c.current()
		if len(current) != sharedCount || slices.ContainsFunc(current, func(key string) bool { return slices.Contains(all, key) }) {
			t.Errorf("at %d: keys = %v, want a full set that is not among %v", now, current, all)
		}
		all = append(all, current...)
		for i := range sharedCount {
			if key := c.take(func(int) int { return i }); key != current[i] {
				t.Errorf("at %d: key %d = %s, want %s", now, i, key, current[i])
			}
		}
		if got := c.keys(); !slices.Equal(got, all) {
			t.Errorf("at %d all are %v, want %v", now, got, all)
		}
	}
}
