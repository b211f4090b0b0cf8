package overload

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRetryBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b retryBudget
		expect := func(when, kind string, want int) {
			t.Helper()
			got := 0
			for got <= want && b.tryRetry(kind) {
				got++
			}
			if got != want {
				t.Errorf("%s: %s got %d retries, want %d", when, kind, got, want)
			}
		}
		expect("at first", "cart", 1000)
		expect("beside an overloaded kind", "room", 1000)
		b.countSuccess("cart")
		expect("after another kind's success", "room", 0)
		expect("after a success", "cart", 2)
		time.Sleep(time.Second)
		expect("after a second", "cart", 100)
		time.Sleep(time.Hour)
		expect("after an hour", "cart", 1000)
		if len(b.fullAt) != 1 {
			t.Errorf("got %d budgets, want only the one in use", len(b.fullAt))
		}
	})
}
