package keywork

import (
	"maps"
	"slices"
	"sync"
)

// namesMax limits the pairs of a kind and a name that a [Names] tells apart.
const namesMax = 256

// otherName stands for each name beyond that limit.
const otherName = "(other)"

// Names limits the names of jobs and messages for which a process keeps something, such as the series of a metric. A
// service can generate any number of names. The zero value is ready for use, and is safe for concurrent use.
type Names struct {
	mu   sync.Mutex
	seen map[Work]bool
}

// Limit returns work itself if it is among the first pairs, and otherwise its kind with the name "(other)".
func (n *Names) Limit(work Work) Work {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.seen[work] && len(n.seen) >= namesMax {
		return Work{Kind: work.Kind, Name: otherName}
	}
	if n.seen == nil {
		n.seen = map[Work]bool{}
	}
	n.seen[work] = true
	return work
}

// Seen returns the pairs that [Names.Limit] has returned unchanged.
func (n *Names) Seen() []Work {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Keys(n.seen))
}
