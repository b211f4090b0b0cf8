package workload

import (
	"fmt"
	"time"
)

const (
	// Clients in different processes share sharedCount identities, which are replaced every
	// sharedPeriod. In that time a few clients run about opsPerKeyMax operations on each.
	sharedCount  = 3
	sharedPeriod = 8 * time.Second
)

// sharedPool is a keyPool for clients in different processes. It derives the keys from the run's
// clock, in nanoseconds since the start, so the processes need not coordinate.
type sharedPool struct{ clock func() int64 }

func sharedKey(i int, period int64) string { return fmt.Sprintf("common-%d-%d", i+1, period+1) }

func (c sharedPool) period() int64 { return c.clock() / int64(sharedPeriod) }

func (c sharedPool) take(draw func(n int) int) string {
	return sharedKey(draw(sharedCount), c.period())
}

func (c sharedPool) keys() []string {
	var list []string
	for p := range c.period() + 1 {
		for i := range sharedCount {
			list = append(list, sharedKey(i, p))
		}
	}
	return list
}

func (c sharedPool) current() []string { return c.keys()[c.period()*sharedCount:] }
