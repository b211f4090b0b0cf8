package worker

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		p := NewPool(stop)
		var finished atomic.Int32
		begin := time.Now()
		for range 2 {
			for range 100 {
				p.Go(func() { time.Sleep(time.Second); finished.Add(1) })
			}
			synctest.Sleep(time.Second)
			if p.idle.Load() > idleMax || p.idle.Load() == 0 {
				t.Errorf("%d goroutines are idle, want 1 to %d", p.idle.Load(), idleMax)
			}
		}
		close(stop)
		p.Wait()
		if finished.Load() != 200 || time.Since(begin) != 2*time.Second {
			t.Errorf("%d tasks finished in %v, want 200 in 2s", finished.Load(), time.Since(begin))
		}
	})
}
