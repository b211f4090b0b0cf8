package read

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// leaseIdleTimeout is how long a server keeps renewing its lease after the last read. Without a
	// lease the server delays no removal, and an idle cluster writes no entries for it.
	leaseIdleTimeout = time.Minute
	// leaseCheckInterval is how often the renewer reads the clock while the server gets reads.
	// It is a small fraction of a lease.
	leaseCheckInterval = 50 * time.Millisecond
	// leaseBackoff is the wait after a failed request, however many reads need a lease.
	leaseBackoff = 100 * time.Millisecond
	// leaseRequestTimeout bounds one request, after which the renewer abandons it and retries.
	leaseRequestTimeout = time.Second
	// ackTimeout bounds one acknowledgement. The next one carries the index published by then.
	ackTimeout = 500 * time.Millisecond
)

// LeaseRenewer keeps a follower's read lease while reads need it, and acknowledges removals to the
// leader. It is idle on the leader, whose own lease is extended by each batch that it commits.
type LeaseRenewer struct {
	config   Config
	lastRead atomic.Int64  // lease.Instant of the last read that a lease could have served
	wake     chan struct{} // signals that a read found no lease

	mu          sync.Mutex
	holder      *lease.Holder
	lastRefusal string // the last one that was logged
}

// NewLeaseRenewer returns a LeaseRenewer with a random holder ID, so that a restarted server is a
// new holder (H5).
func NewLeaseRenewer(c Config) *LeaseRenewer {
	return &LeaseRenewer{config: c, wake: make(chan struct{}, 1), holder: lease.NewHolder(max(1, rand.Uint64()))}
}

// RecordRead records a read that a lease could serve, whether or not the server has one.
func (r *LeaseRenewer) RecordRead(now lease.Instant) { r.lastRead.Store(int64(now)) }

// RecordMiss wakes the renewer after a read found no lease. It does not block.
func (r *LeaseRenewer) RecordMiss() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run requests and renews the lease until ctx is canceled.
func (r *LeaseRenewer) Run(ctx context.Context, g *raftgroup.Group) {
	last := r.config.Now()
	for {
		var tick <-chan time.Time
		_, newTerm := g.CommittedTerm()
		switch leader, _ := g.Leader(); {
		case r.isWanted(last):
			tick = time.After(leaseCheckInterval)
		case leader == r.config.Name || g.Tenure() != nil || g.LeaseIsAwaited():
			tick = time.After(max(leaseCheckInterval, g.LeaseLeft()/8)) // half of the clock-drift margin
		default:
			g.DropLease() // it has expired, and a clock that goes backwards unobserved must not revive it
		}
		select {
		case <-tick:
		case <-newTerm: // this server may lead, and then gets a lease without a request
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		now := r.config.Now()
		if now < last { // a lease measured by this clock would last too long
			r.config.Logger.Warn("the lease clock went backwards", "by", last.Sub(now))
			g.DropLease()
			r.reset()
		}
		last = now
		if r.renewalDue() && !r.renew(ctx, g) {
			select {
			case <-time.After(leaseBackoff):
			case <-ctx.Done():
			}
		}
	}
}

// isWanted reports whether a recent read could have used a lease.
func (r *LeaseRenewer) isWanted(now lease.Instant) bool {
	lastRead := lease.Instant(r.lastRead.Load())
	return lastRead != 0 && now.Sub(lastRead) <= leaseIdleTimeout
}

// renewalDue reports whether it is time to request a lease.
func (r *LeaseRenewer) renewalDue() bool {
	now := r.config.Now()
	if !r.isWanted(now) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.holder.Due(now)
}

// reset discards the renewal schedule after the clock has gone backwards.
func (r *LeaseRenewer) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holder.Again()
	r.lastRead.Store(int64(r.config.Now()))
}

// renew requests a new or extended lease from the leader, and reports whether it was granted.
func (r *LeaseRenewer) renew(ctx context.Context, g *raftgroup.Group) bool {
	leader, _ := g.Leader()
	if g.Tenure() != nil || leader == "" || leader == r.config.Name {
		return false
	}
	conn, err := r.config.Conn(leader)
	if err != nil {
		return false
	}
	ctx, cancel := g.WhileLeads(ctx, leader)
	defer cancel()
	ctx, cancelTimeout := context.WithTimeout(ctx, leaseRequestTimeout)
	defer cancelTimeout()

	r.mu.Lock()
	requested := r.config.Now() // H1: read the clock before sending the request
	nonce, ok := r.holder.Request(requested)
	r.mu.Unlock()
	if !ok {
		return false
	}
	resp, err := peerv1.NewPeerClient(conn).Lease(ctx, &peerv1.LeaseRequest{
		Holder: r.holder.Incarnation(), Name: r.config.Name, Nonce: nonce, Index: g.View().Index,
	})

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || resp.ReadLease == 0 {
		r.holder.GiveUp()
		if refusal := resp.GetRefusal(); err == nil && refusal != r.lastRefusal {
			r.lastRefusal = refusal
			r.config.Logger.Info("read lease denied; each lookup will contact the leader", "leader", leader, "reason", refusal)
		}
		return false
	}
	l, ok := r.holder.Granted(lease.Grant{Nonce: resp.Nonce, ReadLease: time.Duration(resp.ReadLease), Floor: resp.Floor})
	if !ok {
		return false
	}
	r.lastRefusal = ""
	g.HoldLease(&raftgroup.ReadLease{Lease: l, By: leader, Term: resp.Term, Asked: requested})
	g.RecordFreshIndex(resp.Index, requested)
	return true
}

// AckRemovals reports to the leader which removals this server has published, until ctx is
// canceled. One acknowledgement covers all removals published while the previous one was in flight.
func (r *LeaseRenewer) AckRemovals(ctx context.Context, g *raftgroup.Group) {
	for {
		select {
		case <-g.Removals():
		case <-ctx.Done():
			return
		}
		if g.Tenure() != nil || !g.LeaseIsAwaited() {
			continue // no removal waits for this server
		}
		leader, _ := g.Leader()
		if leader == "" || leader == r.config.Name {
			continue
		}
		if conn, err := r.config.Conn(leader); err == nil {
			ctx, cancel := context.WithTimeout(ctx, ackTimeout)
			// If this call is lost, the next lease request carries the same information.
			_, _ = peerv1.NewPeerClient(conn).Ack(ctx, &peerv1.AckRequest{Holder: r.holder.Incarnation(), Index: g.View().Index})
			cancel()
		}
	}
}
