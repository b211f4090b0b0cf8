package memberstream

import (
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/apimsg"
)

// A member that sends reports without a window cannot block its stream or grow the queue without
// limit, and small reports are proposed together.
func TestReportQueue(t *testing.T) {
	var q reportQueue
	workers := 0
	for range reportsWaitingMax { // ten times what fits
		if _, start := q.add(memberReport{held: make([]*apiv1.Held, 10)}); start {
			workers++
		}
	}
	if workers != reportsInFlight {
		t.Errorf("%d workers were started, want %d", workers, reportsInFlight)
	}
	for range reportsWaitingMax / apimsg.HeldMax {
		if n := len(q.take()); n != apimsg.HeldMax/10 {
			t.Fatalf("a proposal has %d reports, want %d", n, apimsg.HeldMax/10)
		}
	}
	for range workers {
		if n := len(q.take()); n != 0 {
			t.Fatalf("%d reports beyond the limit were kept", n)
		}
	}
	if _, start := q.add(memberReport{held: make([]*apiv1.Held, 1)}); !start {
		t.Error("no worker is started after all have stopped")
	}
}
