// Package busiest finds the most frequent of any number of items, in bounded memory. Callers and
// keys are too many for the labels of a metric.
//
// A [Counter] sees every occurrence, and takes a lock for each call. [Keys] passes only a sample of
// the requests to one, and so suits the path of every request. [Requests] counts what a member
// reports to the rebalancer. None has a goroutine.
package busiest

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// TopMax is the length of the longest result.
	TopMax = 20
	// Results cover the current period and the previous one.
	period = 30 * time.Second
	// itemsMax limits the items of one period.
	itemsMax = 1024
)

// Rate is how often an item has recently occurred.
type Rate[T any] struct {
	Item      T
	PerSecond float64
}

// Counter counts the items of the past 30 to 60 seconds. It is a Misra-Gries summary: a count is too
// low by at most 0.2% of the sum of all counts. The zero value is ready, and safe for concurrent use.
type Counter[T comparable] struct {
	mu                sync.Mutex
	since, began      time.Time // the starts of previous and of current
	previous, current summary[T]
}

// Add counts n occurrences of an item.
func (c *Counter[T]) Add(item T, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked()
	c.current.add(item, n)
}

func (c *Counter[T]) advanceLocked() {
	switch age := time.Since(c.began); {
	case age >= 2*period:
		c.began = time.Now()
		c.since = c.began
		c.previous, c.current = nil, map[T]int{}
	case age >= period:
		c.since, c.began = c.began, c.began.Add(period)
		c.previous, c.current = c.current, map[T]int{}
	}
}

// summary holds the counts of fewer than itemsMax items.
type summary[T comparable] map[T]int

func (s summary[T]) add(item T, n int) {
	s[item] += n
	if len(s) >= itemsMax {
		s.shrink()
	}
}

// shrink subtracts the median from all counts, which discards at least half of the items.
func (s summary[T]) shrink() {
	counts := make([]int, 0, itemsMax)
	for _, n := range s {
		counts = append(counts, n)
	}
	slices.Sort(counts)
	median := counts[len(counts)/2]
	for item, n := range s {
		if n <= median {
			delete(s, item)
		} else {
			s[item] = n - median
		}
	}
}

// Top returns the highest rates, highest first.
func (c *Counter[T]) Top() []Rate[T] {
	rates := map[T]float64{}
	c.mu.Lock()
	c.advanceLocked()
	seconds := max(1, time.Since(c.since).Seconds())
	for _, counts := range []map[T]int{c.previous, c.current} {
		for item, n := range counts {
			rates[item] += float64(n) / seconds
		}
	}
	c.mu.Unlock()
	return Highest(rates)
}

// Highest returns up to [TopMax] of the rates, highest first.
func Highest[T comparable](rates map[T]float64) (list []Rate[T]) {
	for item, rate := range rates {
		list = append(list, Rate[T]{item, rate})
	}
	slices.SortFunc(list, func(a, b Rate[T]) int { return cmp.Compare(b.PerSecond, a.PerSecond) })
	return list[:min(len(list), TopMax)]
}
