package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/rebalance"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// rebalanceRestFactor is how many times longer the rebalancer rests than it has computed, so that
	// it takes a tenth of one core if there are very many kinds and members.
	rebalanceRestFactor = 9
	// rebalanceRestMax bounds that rest. A step also seems long if the process was paused during it.
	rebalanceRestMax = 2 * time.Second
)

// rebalancer runs a [rebalance.Balancer]. Neither keepalives nor the timer goroutine wait for it.
type rebalancer struct {
	running atomic.Bool  // a step is in progress
	next    atomic.Int64 // earliest lease.Instant of the next step
	status  atomic.Pointer[rebalance.Status]

	mu       sync.Mutex // guards balancer; may be held while acquiring the driver's mutex
	balancer *rebalance.Balancer

	reportsMu sync.Mutex
	// reports holds the figures since the last step.
	reports map[placement.Incarnation][]rebalance.Report
}

// reportsMax is how many figures of a member wait for a step. A correct member sends no more between
// two steps.
const reportsMax = 8

// ReportLoad passes a member's load figure to the rebalancer.
func (d *Driver) ReportLoad(inc placement.Incarnation, load float64) {
	v, r := d.group.View(), &d.rebalancer
	if v.Cluster.FeatureLevel < fsm.LifecycleLevel {
		return
	}
	report := rebalance.Report{Member: inc, At: d.config.Now(), Load: load, Owned: v.MemberLoad(inc).Settled}
	r.reportsMu.Lock()
	defer r.reportsMu.Unlock()
	if r.reports == nil {
		r.reports = map[placement.Incarnation][]rebalance.Report{}
	}
	if len(r.reports[inc]) < reportsMax {
		r.reports[inc] = append(r.reports[inc], report)
	}
}

// rebalanceStep starts a step of the rebalancer if one is due.
func (d *Driver) rebalanceStep(ctx context.Context, now lease.Instant) {
	r := &d.rebalancer
	if d.group.View().Cluster.FeatureLevel < fsm.LifecycleLevel || r.running.Load() || now < lease.Instant(r.next.Load()) {
		return
	}
	r.running.Store(true)
	d.tasks.Go(func() {
		defer r.running.Store(false)
		var commands []fsm.Body
		d.withBalancer(func(b *rebalance.Balancer, in rebalance.Input) {
			list, wait := b.Step(in)
			end := d.config.Now()
			r.next.Store(int64(max(now.Add(wait), end.Add(min(rebalanceRestFactor*end.Sub(in.Now), rebalanceRestMax)))))
			commands = list
		})
		if len(commands) > 0 { // the next step reads their outcome from the view
			_, _ = proposeEach(ctx, d.group, commands, func(b fsm.Body) fsm.Body { return b })
		}
	})
}

// withBalancer calls f with the balancer and its current input, and returns the resulting status.
func (d *Driver) withBalancer(f func(*rebalance.Balancer, rebalance.Input)) *rebalance.Status {
	r := &d.rebalancer
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.balancer == nil {
		r.balancer = rebalance.New(d.config.MemberTTL)
	}
	r.reportsMu.Lock()
	reports := r.reports
	r.reports = nil
	r.reportsMu.Unlock()
	for _, list := range reports { // any order: members are independent
		for _, report := range list {
			r.balancer.Report(report)
		}
	}
	f(r.balancer, rebalance.Input{View: d.group.View(), Now: d.config.Now(), Connected: d.Attached})
	status := r.balancer.Status()
	r.status.Store(status)
	return status
}

// RebalancerStatus returns the rebalancer's state for the newest view.
func (d *Driver) RebalancerStatus() *rebalance.Status {
	return d.withBalancer((*rebalance.Balancer).Observe)
}

// LastRebalancerStatus returns the rebalancer's state as of its latest step, or nil if it has taken
// none. It takes no lock.
func (d *Driver) LastRebalancerStatus() *rebalance.Status { return d.rebalancer.status.Load() }
