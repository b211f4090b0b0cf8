package lookupclient

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRecentMaximum_ForgetsOnlyOldDurations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m recentMaximum
		for i, step := range []struct{ after, add, want time.Duration }{
			{0, 5 * time.Second, 5 * time.Second},
			{time.Minute, time.Second, 5 * time.Second},
			{maximumPeriod, 3 * time.Second, 5 * time.Second},
			{maximumPeriod, time.Second, 3 * time.Second},
			{2 * maximumPeriod, 0, 0},
		} {
			time.Sleep(step.after)
			m.add(step.add)
			if got := m.get(); got != step.want {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
		}
	})
}
