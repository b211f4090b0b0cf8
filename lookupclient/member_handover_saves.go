package lookupclient

import (
	"maps"
	"sync"
	"time"
)

// This file estimates how long the saves will take that a hand-over postpones. Kind.Deactivate may save
// only while the lease lasts, and the servers can go away at any moment.

// saveTimes measures the calls of Kind.Deactivate during a hand-over. It is safe for concurrent use.
type saveTimes struct {
	mu    sync.Mutex
	kinds map[string]*kindSaves // those with a Deactivate; empty until the hand-over begins
}

type kindSaves struct {
	slots       int // Kind.MaxActivating
	activations int // at the beginning of the hand-over
	calls       int // that have returned since
	took        time.Duration
}

// measure returns a copy of kinds whose calls of Deactivate are measured.
func (s *saveTimes) measure(kinds map[string]Kind) map[string]Kind {
	measured := maps.Clone(kinds)
	for name, k := range kinds {
		if deactivate := k.Deactivate; deactivate != nil {
			k.Deactivate = func(a *Activation, d Deactivation) {
				defer s.record(name, time.Now())
				deactivate(a, d)
			}
			measured[name] = k
		}
	}
	return measured
}

func (s *saveTimes) record(kind string, began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.kinds[kind]; k != nil {
		k.calls++
		k.took += time.Since(began)
	}
}

// begin counts the activations that have yet to save. Only the member's loop may call it.
func (s *saveTimes) begin(t *activationTable) {
	kinds := map[string]*kindSaves{}
	for id, a := range t.activations {
		if a.kind.Deactivate == nil {
			continue
		}
		if kinds[id.Kind] == nil {
			kinds[id.Kind] = &kindSaves{slots: a.kind.MaxActivating}
		}
		kinds[id.Kind].activations++
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kinds = kinds
}

// estimate returns how long Leave would need until the last save, if it began to stop n activations now.
//
// 1,000 saves of 20ms in 64 slots need 16 rounds, or 320ms. Kinds save side by side. The estimate is
// half as much again, because a database is slower under the full load.
func (s *saveTimes) estimate(leaveRate uint32, n int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	var longest time.Duration
	for _, k := range s.kinds {
		rounds := ceilDiv(max(0, k.activations-k.calls), k.slots)
		mean := k.took / time.Duration(max(1, k.calls))
		longest = max(longest, time.Duration(rounds)*mean, pacing(n, leaveRate))
	}
	return longest * 3 / 2
}
