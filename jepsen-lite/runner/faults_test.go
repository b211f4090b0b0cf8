package runner

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/jepsen-lite/nemesis"
)

// The first step takes three seconds, although the plan allows it one.
func TestRunSteps_LateStep(t *testing.T) {
	const s = time.Second
	steps := []nemesis.Step{{At: 0}, {At: 1 * s}, {At: 5 * s}}
	notWhole := errors.New("not whole again")
	for name, tt := range map[string]struct {
		inTurn bool
		first  error
		want   []time.Duration
	}{
		"on schedule":             {false, nil, []time.Duration{0, 1 * s, 5 * s}},
		"sequential":              {true, nil, []time.Duration{0, 3 * s, 5 * s}},
		"sequential, first fails": {true, notWhole, []time.Duration{0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			var mu sync.Mutex
			var began []time.Duration
			err := runSteps(t.Context(), steps, 6*s, tt.inTurn, func(number uint64, _ nemesis.Step) error {
				mu.Lock()
				began = append(began, time.Since(begin))
				mu.Unlock()
				if number > 1 {
					return nil
				}
				time.Sleep(3 * s)
				return tt.first
			})
			if !errors.Is(err, tt.first) || !slices.Equal(began, tt.want) {
				t.Errorf("%s: steps began at %v, want %v: %v", name, began, tt.want, err)
			}
		})
	}
}
