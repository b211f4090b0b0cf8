package raftgroup

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/cputime"
)

// After a disk stall, thousands of callers time out together. Lease renewals need the same mutex,
// so withdrawing one call must not scan the others.
func TestBatcher_WithdrawInConstantTime(t *testing.T) {
	took := func(others int) time.Duration {
		b := &batcher{work: make(chan struct{}, batchesInFlight), tenure: &Tenure{Term: 1}, paused: true}
		submit := func() *call {
			c, err := b.submit(t.Context(), nil, [][]byte{{1}}, nil)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer b.close()
		for range others {
			submit()
			waiting.Go(func() { _, _ = b.checkLeadership(t.Context(), 0) })
		}
		for b.waiting() < others {
			time.Sleep(time.Millisecond)
		}
		over, end := context.WithCancel(t.Context())
		end()
		return cputime.Least(10, func() {
			for range 100 {
				b.withdraw(submit(), over.Err())
				_, _ = b.checkLeadership(over, 0)
			}
		})
	}
	if none, many := took(0), took(20_000); many > 50*none {
		t.Errorf("withdrawing takes %v alone and %v with 20,000 waiters, want at most 50 times as long", none, many)
	}
}
