package mtls

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func turnsOn(cpus int) *turns { return &turns{cpus: func() int { return cpus }} }

func hasBegun(t *turn) bool {
	select {
	case <-t.granted:
		return true
	default:
		return false
	}
}

func TestTurns_NewestFirstButNotOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := turnsOn(2)
		current := q.request()
		var waiting []*turn
		for range 10 {
			waiting = append(waiting, q.request())
		}
		var order []int
		for range waiting {
			q.end(current)
			for i, w := range waiting {
				if hasBegun(w) && !slices.Contains(order, i) {
					order, current = append(order, i), w
				}
			}
		}
		if want := []int{9, 8, 7, 6, 5, 4, 0, 3, 2, 1}; !slices.Equal(order, want) {
			t.Errorf("order %v, want %v", order, want)
		}
	})
}

func TestTurns_OldWaiterDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := turnsOn(2)
		current, old := q.request(), q.request()
		for range oldestEvery {
			next := q.request() // a newer one arrives during each turn
			q.end(current)
			if hasBegun(old) {
				return
			}
			current = next
		}
		t.Errorf("the old handshake still waits after %d turns", oldestEvery)
	})
}

func TestTurns_LimitFollowsCPUs(t *testing.T) {
	var cpus int
	q := &turns{cpus: func() int { return cpus }}
	for _, c := range []struct{ cpus, want int }{{1, 1}, {3, 1}, {4, 2}, {16, 8}} {
		cpus = c.cpus
		for range 10 {
			q.request()
		}
		if q.taken != c.want {
			t.Errorf("with %d CPUs, %d turns have begun, want %d", cpus, q.taken, c.want)
		}
	}
}

func TestTurns_Rest(t *testing.T) {
	for _, c := range []struct {
		name        string
		cpus, count int
		length      time.Duration
		want        time.Duration // when the last turn begins, within 2%
	}{
		{"a few short turns need none", 2, 4, time.Millisecond, 3 * time.Millisecond},
		{"half a turn", 2, 101, 2 * time.Millisecond, 300*time.Millisecond - restMin},
		{"half a turn, on many CPUs", 8, 404, 2 * time.Millisecond, 300*time.Millisecond - restMin},
		{"a paused process", 2, 2, time.Minute, time.Minute + chargeMax/2 - restMin},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := turnsOn(c.cpus)
				time.Sleep(time.Hour) // which is not saved up
				begin, began := time.Now(), make(chan time.Duration, c.count)
				for range c.count {
					go func() {
						own := q.request()
						<-own.granted
						began <- time.Since(begin)
						time.Sleep(c.length)
						q.end(own)
					}()
				}
				var last time.Duration
				for range c.count {
					last = <-began
				}
				if (last - c.want).Abs() > c.want/50 {
					t.Errorf("the last turn began after %v, want %v", last, c.want)
				}
				time.Sleep(time.Hour)
			})
		})
	}
}
