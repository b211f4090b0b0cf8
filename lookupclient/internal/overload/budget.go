package overload

import (
	"maps"
	"sync"
	"time"
)

const (
	// retriesPerSuccess is above one, so the retries keep the members' queues full, and their rate
	// doubles once the overload has ended.
	retriesPerSuccess = 2
	// retryRefill is the time in which a budget gains one retry, even if nothing succeeds.
	retryRefill = 10 * time.Millisecond
	// retryBurst is large, so that a brief overload never meets the budget.
	retryBurst = 1000
)

// retryBudget limits how often resolutions are sent again after OVERLOADED. Backoff alone would let the
// retries grow with the number of waiting requests, and take the processors from the activations
// that those wait for. Each kind has its own budget, because it may run on other members.
//
// The zero value is ready for use, and is safe for concurrent use.
type retryBudget struct {
	mu sync.Mutex
	// fullAt is when the budget of a kind will be full again. That of a missing kind is full.
	fullAt map[string]time.Time
}

// countSuccess credits the budget for one resolution.
func (b *retryBudget) countSuccess(kind string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if fullAt, ok := b.fullAt[kind]; ok {
		b.fullAt[kind] = fullAt.Add(-retriesPerSuccess * retryRefill)
	}
}

// tryRetry reports whether the budget allows a retry, and charges it if so.
func (b *retryBudget) tryRetry(kind string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	untilFull := max(0, b.fullAt[kind].Sub(now))
	if untilFull >= retryBurst*retryRefill {
		return false
	}
	if b.fullAt == nil {
		b.fullAt = map[string]time.Time{}
	}
	if untilFull == 0 { // the map may grow, so drop the full budgets
		maps.DeleteFunc(b.fullAt, func(_ string, fullAt time.Time) bool { return fullAt.Before(now) })
	}
	b.fullAt[kind] = now.Add(untilFull + retryRefill)
	return true
}
