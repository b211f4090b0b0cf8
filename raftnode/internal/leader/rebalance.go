package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/raftnode/internal/leader/rebalance"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// rebalanceRestFactor is how many times longer the rebalancer rests than it has computed, so that
	// it takes a tenth of one core if there are very many kinds and members.
	rebalanceRestFactor = 9
	// rebalanceRestMax bounds that rest. A step also seems long if the process was paused during it.
	rebalanceRestMax = 2 * time.Second
)

// Rebalancer runs a [rebalance.Balancer]. Neither keepalives nor the timer goroutine wait for it.
type Rebalancer struct {
	config    *Config
	group     Group
	offers    *offer.Tracker
	connected func(placement.Incarnation) bool // reports whether a member has a stream

	running atomic.Bool                      // a step is in progress
	next    atomic.Int64                     // earliest lease.Instant of the next step
	status  atomic.Pointer[rebalance.Status] // as of the latest step; nil before the first

	mu       sync.Mutex          // guards balancer; may be held while acquiring the driver's mutex
	balancer *rebalance.Balancer // created on first use

	reportsMu sync.Mutex
	// reports holds the figures since the last step.
	reports map[placement.Incarnation][]rebalance.Report
	// requests holds the reports of requests since the last step, one list for each keepalive.
	requests map[placement.Incarnation][][]rebalance.RequestReport
}

// reportsMax is how many figures of a member wait for a step. A correct member sends no more between
// two steps.
const reportsMax = 8

// ReportLoad passes a member's load figure to the rebalancer.
func (r *Rebalancer) ReportLoad(inc placement.Incarnation, load float64) {
	v := r.group.View()
	if v.Cluster.FeatureLevel < fsm.LifecycleLevel {
		return
	}
	report := rebalance.Report{Member: inc, At: r.config.Now(), Load: load, Owned: v.MemberLoad(inc).Settled}
	r.reportsMu.Lock()
	defer r.reportsMu.Unlock()
	if r.reports == nil {
		r.reports = map[placement.Incarnation][]rebalance.Report{}
	}
	if len(r.reports[inc]) < reportsMax {
		r.reports[inc] = append(r.reports[inc], report)
	}
}

// ReportRequests passes the reports of one keepalive to the rebalancer, which keeps the slice.
func (r *Rebalancer) ReportRequests(inc placement.Incarnation, reports []rebalance.RequestReport) {
	if len(reports) == 0 {
		return
	}
	now := r.config.Now()
	for i := range reports {
		reports[i].At = now
	}
	r.reportsMu.Lock()
	defer r.reportsMu.Unlock()
	if r.requests == nil {
		r.requests = map[placement.Incarnation][][]rebalance.RequestReport{}
	}
	if len(r.requests[inc]) < reportsMax {
		r.requests[inc] = append(r.requests[inc], reports)
	}
}

// step starts a step of the rebalancer if one is due.
func (r *Rebalancer) step(ctx context.Context, tasks *sync.WaitGroup, now lease.Instant) {
	if r.group.View().Cluster.FeatureLevel < fsm.LifecycleLevel || r.running.Load() || now < lease.Instant(r.next.Load()) {
		return
	}
	r.running.Store(true)
	tasks.Go(func() {
		defer r.running.Store(false)
		var commands []fsm.Body
		r.withBalancer(func(b *rebalance.Balancer, in rebalance.Input) {
			list, wait := b.Step(in)
			end := r.config.Now()
			r.next.Store(int64(max(now.Add(wait), end.Add(min(rebalanceRestFactor*end.Sub(in.Now), rebalanceRestMax)))))
			commands = list
		})
		if len(commands) > 0 { // the next step reads their outcome from the view
			proposeAll(ctx, r.offers, commands...)
		}
	})
}

// withBalancer calls f with the balancer and its current input, and returns the resulting status.
func (r *Rebalancer) withBalancer(f func(*rebalance.Balancer, rebalance.Input)) *rebalance.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.balancer == nil {
		r.balancer = rebalance.New(r.config.MemberTTL)
	}
	r.reportsMu.Lock()
	reports, requests := r.reports, r.requests
	r.reports, r.requests = nil, nil
	r.reportsMu.Unlock()
	for _, list := range reports { // any order: members are independent
		for _, report := range list {
			r.balancer.Report(report)
		}
	}
	for inc, lists := range requests { // any order
		for _, report := range slices.Concat(lists...) {
			r.balancer.ReportRequests(inc, report)
		}
	}
	f(r.balancer, rebalance.Input{View: r.group.View(), Now: r.config.Now(), Connected: r.connected})
	status := r.balancer.Status()
	r.status.Store(status)
	return status
}

// Status returns the rebalancer's state for the newest view.
func (r *Rebalancer) Status() *rebalance.Status {
	return r.withBalancer((*rebalance.Balancer).Observe)
}

// LastStatus returns the rebalancer's state as of its latest step, or nil if it has taken
// none. It takes no lock.
func (r *Rebalancer) LastStatus() *rebalance.Status { return r.status.Load() }

// filledMembers yields each kind and member that one key fills, as of the latest step. It takes no lock.
func (r *Rebalancer) filledMembers(yield func(kind string, member placement.MemberID) bool) {
	status := r.LastStatus()
	if status == nil {
		return
	}
	for i := range status.Kinds {
		k := &status.Kinds[i]
		for _, key := range k.BusyKeys {
			if !yield(k.Name, key.Member) {
				return
			}
		}
	}
}
