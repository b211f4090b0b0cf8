package leaderdial

import (
	"sync"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Leader is a server that another one has reported as the leader. Its fields are hints, and may be empty.
type Leader struct{ Name, Address string }

// leaderReports turns the servers' reports into the news that the member's leader has a successor.
// A leader whose machine has died closes no stream, and keepalives would take seconds to show that.
// It is safe for concurrent use.
type leaderReports struct {
	mu        sync.Mutex
	latest    *apiv1.WatchLeaderResponse // the first report of the highest term
	term      uint64                     // of the member's leader
	successor chan Leader                // nil once it has had its value
}

func (r *leaderReports) add(report *apiv1.WatchLeaderResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if report.Term > r.latest.GetTerm() {
		r.latest = report
		r.notifyLocked()
	}
}

// successorOf returns a channel that receives the first leader of a later term. It replaces the previous channel.
func (r *leaderReports) successorOf(term uint64) <-chan Leader {
	r.mu.Lock()
	defer r.mu.Unlock()
	successor := make(chan Leader, 1)
	r.term, r.successor = term, successor
	r.notifyLocked() // a report can overtake the Welcome
	return successor
}

// isSuccessor reports whether term is later than that of the member's leader.
func (r *leaderReports) isSuccessor(term uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return term > r.term
}

func (r *leaderReports) notifyLocked() {
	if r.successor != nil && r.latest.GetTerm() > r.term {
		r.successor <- Leader{Name: r.latest.Leader, Address: r.latest.Address}
		r.successor = nil
	}
}
