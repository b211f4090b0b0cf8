package memberstream

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// A member that sends reports without a window cannot block its stream or grow the queue without
// limit, and small reports are proposed together.
func TestReportQueue(t *testing.T) {
	var q reportQueue
	workers, done := 0, make(chan struct{})
	close(done)
	for range reportsWaitingMax { // ten times what fits
		if _, start := q.add(memberReport{held: make([]*apiv1.Held, 10)}); start {
			workers++
		}
	}
	if workers != reportsInFlight {
		t.Errorf("%d workers were started, want %d", workers, reportsInFlight)
	}
	for range reportsWaitingMax / apimsg.HeldMax {
		if n := len(q.take(done)); n != apimsg.HeldMax/10 {
			t.Fatalf("a proposal has %d reports, want %d", n, apimsg.HeldMax/10)
		}
	}
	for range workers {
		if n := len(q.take(done)); n != 0 {
			t.Fatalf("%d reports beyond the limit were kept", n)
		}
	}
	if _, start := q.add(memberReport{held: make([]*apiv1.Held, 1)}); !start {
		t.Error("no worker is started after all have stopped")
	}
}

// One worker waits for further reports, and the others stop.
func TestReportQueue_ReusesWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q reportQueue
		var started, running, taken atomic.Int64
		commit := make(chan struct{})
		add := func() {
			if _, start := q.add(memberReport{held: make([]*apiv1.Held, 1)}); start {
				started.Add(1)
				running.Add(1)
				go func() {
					defer running.Add(-1)
					for len(q.take(t.Context().Done())) > 0 {
						taken.Add(1)
						<-commit
					}
				}()
			}
			synctest.Wait()
		}
		check := func(when string, want [3]int64) {
			t.Helper()
			if got := [3]int64{started.Load(), running.Load(), taken.Load()}; got != want {
				t.Errorf("%s: workers started, workers running and proposals = %v, want %v", when, got, want)
			}
		}
		add()
		add()
		check("two reports in flight", [3]int64{2, 2, 2})
		close(commit)
		synctest.Wait()
		for range 10 {
			add()
		}
		check("ten more, one at a time", [3]int64{2, 1, 12})
	})
}
