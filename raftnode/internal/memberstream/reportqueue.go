package memberstream

import (
	"sync"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/apimsg"
)

// reportsWaitingMax is how many activations one member's queued reports may name. It is well above
// what lookupclient has in flight. Further reports are dropped, and the member sends them again.
const reportsWaitingMax = 16 * apimsg.HeldMax

// memberReport is one message from a member about its activations, with a command for each.
type memberReport struct {
	held     []*apiv1.Held
	commands []fsm.Body
}

// reportQueue holds a member's reports until they are proposed. Adding never blocks, so the
// member's stream keeps being read, and a keepalive never waits behind a report.
type reportQueue struct {
	mu      sync.Mutex
	reports []memberReport
	size    int // activations in reports
	workers int
}

// add queues a report, unless the queue is full. It reports whether the caller must start a
// worker, which then calls take until that returns nothing.
func (q *reportQueue) add(r memberReport) (queued, startWorker bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(r.held) == 0 || q.size+len(r.held) > reportsWaitingMax {
		return false, false
	}
	q.reports, q.size = append(q.reports, r), q.size+len(r.held)
	if q.workers == reportsInFlight {
		return true, false
	}
	q.workers++
	return true, true
}

// take removes the oldest reports that fit into one proposal. If there is none, the worker must
// stop.
func (q *reportQueue) take() (reports []memberReport) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, size := 0, 0
	for n < len(q.reports) && size+len(q.reports[n].held) <= apimsg.HeldMax {
		n, size = n+1, size+len(q.reports[n].held)
	}
	reports, q.reports, q.size = q.reports[:n:n], q.reports[n:], q.size-size
	if len(q.reports) == 0 {
		q.reports = nil
	}
	if n == 0 {
		q.workers--
	}
	return reports
}
