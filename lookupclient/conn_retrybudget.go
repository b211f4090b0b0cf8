package lookupclient

import (
	"sync"
	"time"
)

const (
	// retriesPerSuccess is above one, so the retries keep the members' queues full, and their rate
	// doubles once the overload has ended.
	retriesPerSuccess = 2
	// retriesPerSecond are allowed even if nothing succeeds.
	retriesPerSecond = 100
	// retryBurst is large, so that a brief overload never meets the budget.
	retryBurst = 1000
)

// retryBudget limits how often resolutions are sent again after OVERLOADED. Backoff alone would let the
// retries grow with the number of waiting requests, and take the processors from the activations
// that those wait for. The zero value is a full budget, and is safe for concurrent use.
type retryBudget struct {
	mu         sync.Mutex
	spent      float64
	refilledAt time.Time
}

// countSuccess credits the budget for one resolution.
func (b *retryBudget) countSuccess() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spent = max(0, b.spent-retriesPerSuccess)
}

// tryRetry reports whether the budget allows a retry, and charges it if so.
func (b *retryBudget) tryRetry() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.spent = max(0, b.spent-now.Sub(b.refilledAt).Seconds()*retriesPerSecond)
	b.refilledAt = now
	if b.spent >= retryBurst {
		return false
	}
	b.spent++
	return true
}
