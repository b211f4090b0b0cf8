package memberstream

import (
	"sync"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// reportsWaitingMax is how many activations one member's queued reports may name. It is well above
// what lookupclient has in flight. Further reports are dropped, and the member sends them again.
const reportsWaitingMax = 16 * apimsg.HeldMax

// memberReport is one message from a member about its activations, with a command for each.
type memberReport struct {
	noncesSuffice bool // the member needs only the nonces of the items that are accepted

	held     []*apiv1.Held
	commands []fsm.Body
	respond  func([]raftgroup.Outcome) // nil if the response is an Outcome
}

// reportQueue holds a member's reports until they are proposed. Adding never blocks, so the
// member's stream keeps being read, and a keepalive never waits behind a report.
type reportQueue struct {
	mu      sync.Mutex
	reports []memberReport
	size    int // activations in reports
	workers int
	waiting bool          // one of the workers waits for wake
	wake    chan struct{} // has capacity 1
}

// add queues a report, unless the queue is full. delayed means that all workers are busy. If startWorker
// is set, the caller must start one, which then calls take until that returns nothing.
func (q *reportQueue) add(r memberReport) (delayed, startWorker bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(r.held) == 0 || q.size+len(r.held) > reportsWaitingMax {
		return false, false
	}
	q.reports, q.size = append(q.reports, r), q.size+len(r.held)
	if q.waiting {
		select {
		case q.wake <- struct{}{}:
			return false, false
		default: // that worker has been woken for an earlier report
		}
	}
	if q.workers == reportsInFlight {
		return true, false
	}
	q.workers++
	return false, true
}

// take removes the oldest reports that fit into one proposal. If there is none, one worker waits for
// more until done is closed, so that a steady trickle starts no goroutines. If take returns nothing,
// the worker must stop.
func (q *reportQueue) take(done <-chan struct{}) (reports []memberReport) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.reports) == 0 {
		if q.waiting || !q.awaitLocked(done) {
			q.workers--
			return nil
		}
	}
	n, size := 0, 0
	for n < len(q.reports) && size+len(q.reports[n].held) <= apimsg.HeldMax {
		n, size = n+1, size+len(q.reports[n].held)
	}
	reports, q.reports, q.size = q.reports[:n:n], q.reports[n:], q.size-size
	if len(q.reports) == 0 {
		q.reports = nil
	}
	return reports
}

// awaitLocked releases the mutex until add wakes the worker. It returns false if done is closed first.
func (q *reportQueue) awaitLocked(done <-chan struct{}) (woken bool) {
	if q.wake == nil {
		q.wake = make(chan struct{}, 1)
	}
	q.waiting = true
	q.mu.Unlock()
	select {
	case <-q.wake:
		woken = true
	case <-done:
	}
	q.mu.Lock()
	q.waiting = false
	return woken
}
