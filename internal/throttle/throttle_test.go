package throttle

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAllow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[string](time.Minute)
		for i, step := range []struct {
			after time.Duration
			key   string
			want  bool
		}{
			{0, "a", true},
			{0, "a", false},
			{time.Minute - 1, "b", true},
			{0, "a", false}, // a suppressed event does not extend the interval
			{1, "a", true},
			{0, "b", false},
			{time.Hour, "c", true},
		} {
			time.Sleep(step.after)
			if got := l.Allow(step.key); got != step.want {
				t.Errorf("step %d: Allow(%q) = %t, want %t", i, step.key, got, step.want)
			}
		}
		if len(l.keys) != 1 {
			t.Errorf("retained keys %v, want only c", l.keys)
		}
	})
}

func TestAllowCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[string](time.Minute)
		for i, step := range []struct {
			after      time.Duration
			key        string
			suppressed int
			ok         bool
		}{
			{0, "a", 0, true},
			{0, "a", 0, false},
			{time.Second, "a", 0, false},
			{time.Hour, "b", 0, true},
			{0, "a", 2, true}, // the count outlives the interval
			{time.Minute, "a", 0, true},
		} {
			time.Sleep(step.after)
			if n, ok := l.AllowCount(step.key); n != step.suppressed || ok != step.ok {
				t.Errorf("step %d: AllowCount(%q) = %d, %t, want %d, %t", i, step.key, n, ok, step.suppressed, step.ok)
			}
		}
	})
}
