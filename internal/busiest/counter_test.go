package busiest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

func TestCounter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Counter[int]
		for second := range 70 {
			for i := range 1000 {
				c.Add(1000*second+i, 1)
			}
			c.Add(-1, 20)
			time.Sleep(time.Second)
		}
		if top := c.Top()[0]; top.Item != -1 || top.PerSecond < 18 || top.PerSecond > 20 {
			t.Errorf("got %v, want the item -1 with 18 to 20 a second", top)
		}
		if n := len(c.current) + len(c.previous); n > 2*itemsMax {
			t.Errorf("got %d items in memory, want at most %d", n, 2*itemsMax)
		}
		time.Sleep(2 * period)
		if top := c.Top(); len(top) > 0 {
			t.Errorf("got %v after an idle minute, want nothing", top)
		}
	})
}

func TestKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Keys
		for range 100_000 {
			k.Observe(placement.Identity{Kind: "doc", Key: "a/b"})
		}
		time.Sleep(10 * time.Second)
		if top := k.Top()[0]; top.Key != "a/b" || top.PerSecond < 7000 || top.PerSecond > 13_000 {
			t.Errorf("got %v, want a/b with about 10,000 a second", top)
		}
	})
}

func BenchmarkKeys(b *testing.B) {
	var k Keys
	for b.Loop() {
		k.Observe(placement.Identity{Kind: "cart", Key: "42"})
	}
}
