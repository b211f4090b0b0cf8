package leader

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/alarms"
	"github.com/berth/berth/raftnode/internal/leader/displaced"
	"github.com/berth/berth/raftnode/internal/leader/isolation"
	"github.com/berth/berth/raftnode/internal/leader/locktimer"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// Config configures a [Driver].
type Config struct {
	// MemberTTL is the lease granted by a keepalive. ReadLease is the longest read lease granted to
	// a server, or zero for none. The tenure's Start command must have announced both.
	MemberTTL, ReadLease time.Duration
	// BatchDelay is how long a keepalive waits to share another batch before it causes its own.
	BatchDelay time.Duration
	// ActivationTimeout is how long an owner may take to confirm, unless the kind overrides it.
	ActivationTimeout time.Duration
	// PlacementsMax returns the limit on the number of placements.
	PlacementsMax func() int
	// Now reads the lease clock.
	Now func() lease.Instant
	// Logger receives the driver's findings about members and identities. It may be nil.
	Logger Logger
}

// Logger takes a message and pairs of names and values.
type Logger interface {
	Info(msg string, args ...any)
	Warn(msg string, args ...any)
}

// Group is what a [Driver] needs from the Raft group. It cannot propose: [Driver.Offers] does that.
type Group interface {
	View() *snapshot.View
	CheckLeadership(ctx context.Context, delay time.Duration) (raftgroup.LeadershipCheck, error)
}

// Driver does the leader's background work for one tenure.
type Driver struct {
	// Locks times lock sessions and claims.
	Locks *locktimer.Timer
	// Offers proposes the commands about identities, members' reports, and the driver's own commands.
	Offers *offer.Tracker
	// Watches wakes the calls that wait for identities.
	Watches *Watches
	// Unknown tells those calls that an identity does not exist.
	Unknown UnknownIdentities
	// Rebalancer moves identities from members that have more than their share.
	Rebalancer *Rebalancer
	// Alarms delivers the alarms that are due.
	Alarms *alarms.Dispatcher
	// Takeovers ends the incarnations whose processes have exited.
	Takeovers *Takeovers
	// Displaced remembers the identities whose owners have left, for the balanced strategy.
	Displaced displaced.Tracker

	config    Config
	tenure    *raftgroup.Tenure
	group     Group
	startedAt lease.Instant  // the wait for leases of previous leaders counts from here
	tasks     sync.WaitGroup // the goroutines that Run waits for

	acked         chan struct{}  // signals an acknowledgment from a read-lease holder
	pushing       atomic.Bool    // a batch to advance the barrier is in flight
	pushedRemoval atomic.Uint64  // index of the newest removal that has caused such a batch
	drain         drainer        // evicts the placements of draining and blocked members
	keeper        *keeper        // places kept identities again
	record        recordUpdater  // lowers the lease durations in the cluster record
	isolating     serialTask     // proposes what faults has found
	waking        serialTask     // places the identities whose alarms are due
	displacing    serialTask     // runs the steps of Displaced
	outages       outageDetector // finds kinds whose members were all down at once
	owned         ownedScanner   // finds placements for which their owner gets no order

	backlogs atomic.Pointer[map[string]map[placement.Incarnation]orders.Backlog] // by kind

	mu struct {
		sync.Mutex
		members     *lease.Members                            // when each lease expires
		sessions    map[placement.Incarnation]*orders.Session // the members that are connected
		orders      *orders.Tracker                           // activations that await confirmation
		faults      faultState                                // suspect identities and unhealthy members
		failures    map[placement.Identity][]Failure          // the candidates that have recently failed
		proposed    map[placement.Incarnation]bool            // incarnations whose end or reinstatement is in flight
		ended       map[placement.Incarnation]string          // expired by this operator: no longer renewed
		toReinstate []placement.Incarnation                   // superseded but alive, and their successor has ended
	}
}

// Failure is one candidate's failure to activate an identity.
type Failure struct {
	Member placement.MemberID
	placement.Failure
	at lease.Instant
}

// New returns the driver for a tenure. Call [Driver.Run] to start it.
func New(t *raftgroup.Tenure, g Group, c Config) *Driver { return newDriver(t, t, g, c) }

// newDriver is like New, but proposes to log.
func newDriver(t *raftgroup.Tenure, log offer.Tenure, g Group, c Config) *Driver {
	d := &Driver{config: c, tenure: t, group: g, acked: make(chan struct{}, 1)}
	d.mu.sessions = map[placement.Incarnation]*orders.Session{}
	d.drain.windows = map[placement.Incarnation]*stopWindow{}
	d.mu.orders = orders.NewTracker()
	d.keeper = newKeeper(&d.config, &d.outages)
	d.Alarms = newAlarms(&d.config, g, &d.outages)
	if c.Logger == nil {
		d.config.Logger = slog.New(slog.DiscardHandler)
	}
	d.Offers = offer.NewTracker(log, offerOrders{d}, d.Displaced.Has, c.PlacementsMax)
	d.Rebalancer = &Rebalancer{config: &d.config, group: g, offers: d.Offers, connected: d.Attached}
	d.Offers.Filled = d.Rebalancer.filledMembers
	d.Takeovers = &Takeovers{driver: d, lost: map[placement.Incarnation]*lostStream{}}
	d.Watches = newWatches(g.View)
	d.mu.failures = map[placement.Identity][]Failure{}
	d.mu.proposed = map[placement.Incarnation]bool{}
	d.mu.ended = map[placement.Incarnation]string{}
	v, now := g.View(), c.Now()
	d.startedAt = now
	var alive []placement.Incarnation
	for m := range v.Members() {
		if m.State.Alive() {
			alive = append(alive, m.Incarnation)
		}
	}
	d.mu.members = lease.NewMembers(now, time.Duration(v.Cluster.MaxMemberTTL), c.MemberTTL, alive)
	d.mu.faults = faultState{deaths: isolation.NewDeaths(v, now), health: isolation.NewHealth(v)}
	d.Locks = locktimer.New(lockGroup{d}, c.Now)
	d.outages.begin(v)
	return d
}

// Tenure returns the driver's tenure.
func (d *Driver) Tenure() *raftgroup.Tenure { return d.tenure }

// Run processes the changes from feed until the tenure ends.
func (d *Driver) Run(feed *raftgroup.Feed) {
	ctx := d.tenure.Context()
	var clock sync.Once
	var previous *snapshot.View // the state before changes
	for {
		d.pushBarrier(ctx)
		changes, view, gap, err := feed.Next(ctx)
		if err != nil {
			break
		}
		if gap { // always true on the first iteration
			d.resync(view)
			clock.Do(func() { d.tasks.Go(func() { d.runTimers(ctx) }) })
		}
		for _, entry := range changes { // first, because callers are already placing these identities again
			d.Displaced.Observe(previous, entry)
		}
		previous = view
		for _, entry := range changes { // release the lock between entries, because there may be many
			d.applyChanges(entry)
			d.Alarms.Observe(entry)
		}
	}
	d.endSessions()
	d.Offers.Close()
	d.tasks.Wait()
}

// resync rebuilds the driver's work from v. Scanning a large view is slow, and a member or session
// that is newer than v may have renewed its lease meanwhile. So only the newest view decides which
// ones have ended.
func (d *Driver) resync(v *snapshot.View) {
	d.drain.changed.Store(true)
	alive := map[placement.Incarnation]bool{}
	for m := range v.Members() {
		if m.State.Alive() {
			alive[m.Incarnation] = true
		}
	}
	open := slices.SortedFunc(v.Open(), func(a, b snapshot.Placement) int { return cmp.Compare(a.Entry.Epoch, b.Entry.Epoch) })
	d.mu.Lock()
	defer d.mu.Unlock()
	newest := d.group.View()
	now := d.config.Now() // confirmation timeouts start here, when the orders are sent
	for inc := range alive {
		d.mu.members.Joined(inc, now)
	}
	for _, inc := range d.mu.members.All() {
		if m := newest.Incarnation(inc); m == nil || !m.State.Alive() {
			d.memberEndedLocked(inc)
		}
	}
	for id, o := range d.mu.orders.All() {
		o.Offered = o.Offered && (offerOrders{d}).isNewer(o, v)
		if o.Offered {
			continue
		}
		e, _ := v.Lookup(id)
		if needsOrder(e) && o.Order == orders.For(id, e) {
			continue
		}
		d.mu.orders.Remove(id, now)
		if o.Action == orders.Activate && e.Epoch != o.Epoch {
			d.cancelActivationLocked(id, o.Owner, o.Epoch)
		}
	}
	for _, p := range open {
		if d.mu.orders.Get(p.Identity) == nil {
			d.orderLocked(p.Identity, p.Entry, now)
		}
	}
	d.mu.faults.health = isolation.NewHealth(v)
	d.Locks.Resync(v)
	d.Watches.wakeAll()
}

// applyChanges updates the driver with the changes of one log entry.
func (d *Driver) applyChanges(changes []fsm.Change) {
	now := d.config.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		d.mu.faults.deaths.Observe(c, now)
		d.mu.faults.health.Observe(c, d.responsiveLocked, now)
		d.mu.faults.failures.Observe(c)
		d.mu.faults.backoffs.Observe(c, now)
		switch c.Type {
		case fsm.MemberJoined:
			d.drain.changed.Store(true)
			d.mu.members.Joined(c.Member.Incarnation, now)
		case fsm.MemberChanged:
			d.drain.changed.Store(true)
		case fsm.MemberEnded:
			d.memberEndedLocked(c.Member.Incarnation)
		case fsm.PlacementChanged:
			offered := d.mu.orders.KeepOffered(c.Identity, c.Entry.Epoch)
			if !offered {
				d.mu.orders.Remove(c.Identity, now)
			}
			if c.Before.Phase == placement.Pending && c.Before.Epoch != c.Entry.Epoch && !reportedByOwner(c) {
				d.cancelActivationLocked(c.Identity, c.Before.Owner, c.Before.Epoch)
			}
			if c.Cause != fsm.CauseFail && !offered { // only a failure continues the same placement with another candidate
				delete(d.mu.failures, c.Identity)
			}
			if needsOrder(c.Entry) && !offered {
				d.orderLocked(c.Identity, c.Entry, now)
			}
			d.Watches.wake(c.Identity)
		case fsm.RemovalsCompleted:
			d.Watches.wakeRemoving()
		case fsm.SessionOpened, fsm.SessionEnded, fsm.LockQueued, fsm.LockGranted, fsm.LockReleased, fsm.LockLost:
			d.Locks.Apply(c, now)
		}
	}
}

func (d *Driver) memberEndedLocked(inc placement.Incarnation) {
	d.mu.members.Ended(inc)
	d.drain.changed.Store(true)
	delete(d.mu.proposed, inc)
	delete(d.mu.ended, inc)
	delete(d.Takeovers.lost, inc)
	d.mu.faults.deaths.Ended(inc)
	if s := d.mu.sessions[inc]; s != nil {
		s.End(ErrGone)
	}
	for o := range d.mu.orders.Of(inc) {
		delete(d.mu.failures, o.Identity)
	}
	d.mu.orders.RemoveOwner(inc)
	d.Watches.wakeAll() // a call may be waiting for one of its placements
}

// Errors that end a member's session.
var (
	// ErrGone means that the incarnation has ended.
	ErrGone = errors.New("the incarnation has ended")
	// ErrReplaced means that the member has opened another session.
	ErrReplaced = errors.New("the member has another session")
)

// Attach opens a session for an incarnation, ends its previous one, and queues all its pending
// orders again. It returns [ErrGone] if the incarnation is not alive.
func (d *Driver) Attach(inc placement.Incarnation) (*orders.Session, error) {
	if m := d.group.View().Incarnation(inc); m == nil || !m.State.Alive() {
		return nil, ErrGone
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.mu.sessions[inc]; old != nil {
		old.End(ErrReplaced)
	}
	var all []orders.Order
	for o := range d.mu.orders.Of(inc) {
		all = append(all, o.Order)
	}
	s := orders.NewSession(inc, all...)
	d.mu.sessions[inc] = s
	d.mu.faults.deaths.Connected(inc, d.config.Now())
	return s, nil
}

// Detach unregisters a session, unless it was already replaced. Unless the leader has ended the
// session, the member may have died.
func (d *Driver) Detach(s *orders.Session) {
	d.owned.unsubscribe(s)
	starting := d.Alarms.Detach(s) // a callback is as suspect as an activation
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.sessions[s.Incarnation] != s {
		return
	}
	delete(d.mu.sessions, s.Incarnation)
	if s.Ended() {
		return
	}
	var offers []offer.Order
	for o := range d.mu.orders.Of(s.Incarnation) {
		if o.Action == orders.Activate {
			starting[o.Identity] = o.Epoch
		}
		if o.Offered {
			offers = append(offers, offerOf(o))
		}
	}
	d.Takeovers.streamBrokeLocked(s.Incarnation, offers)
	d.mu.faults.deaths.Disconnected(s.Incarnation, starting, d.config.Now())
}

func (d *Driver) endSessions() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.mu.sessions {
		s.End(raftgroup.ErrNotLeader)
	}
}

// Keepalive renews a member's lease and returns the TTL, which the member counts from when it sent
// the request. A zero TTL means no extension: a blocked member gets that until it ends. Keepalive
// returns [ErrGone] if the lease cannot be renewed, or the error of the leadership check.
func (d *Driver) Keepalive(ctx context.Context, inc placement.Incarnation) (time.Duration, error) {
	return d.renewLease(ctx, inc, d.config.BatchDelay)
}

// Resume is like Keepalive for a reconnecting member. It does not wait for a batch, because the
// member's orders are held up until it returns.
func (d *Driver) Resume(ctx context.Context, inc placement.Incarnation) (time.Duration, error) {
	return d.renewLease(ctx, inc, 0)
}

func (d *Driver) renewLease(ctx context.Context, inc placement.Incarnation, maxDelay time.Duration) (time.Duration, error) {
	p, err := d.group.CheckLeadership(ctx, maxDelay)
	if err != nil {
		return 0, err
	}
	if p.Tenure != d.tenure {
		return 0, raftgroup.ErrNotLeader // this driver's lease table belongs to another tenure
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	// Invariant: the view is loaded under the lock. The lease table drops an incarnation once its
	// expiry is applied and handled, so the view must include that expiry.
	v := d.group.View()
	m := v.Incarnation(inc)
	if _, ended := d.mu.ended[inc]; ended {
		return 0, ErrGone
	}
	if m != nil && m.State.Barred() {
		return 0, nil
	}
	if !d.mu.members.Answer(inc, m != nil && m.State.Alive(), p.T0) {
		return 0, ErrGone
	}
	if m.State == placement.MemberSuperseded && v.Roster.Find(m.ID) == nil && !d.mu.proposed[inc] {
		d.mu.proposed[inc] = true
		d.mu.toReinstate = append(d.mu.toReinstate, inc)
	}
	return d.config.MemberTTL, nil
}

// MemberTTL returns the duration of a member's lease.
func (d *Driver) MemberTTL() time.Duration { return d.config.MemberTTL }

// LeaseLeft returns an upper bound on the remaining lease of an incarnation, as far as this tenure
// knows.
func (d *Driver) LeaseLeft(inc placement.Incarnation) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.members.Left(inc, d.config.Now())
}

// Attached reports whether an incarnation has a session.
func (d *Driver) Attached(inc placement.Incarnation) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.sessions[inc] != nil
}

// responsiveLocked reports whether a member is connected and renews its lease.
func (d *Driver) responsiveLocked(inc placement.Incarnation) bool {
	return d.mu.sessions[inc] != nil && d.mu.members.Left(inc, d.config.Now()) > d.config.MemberTTL/2
}

// failureRetention is how long activation failures are retained for the caller of Place. They are
// dropped earlier if a new placement starts, or if anything but a failure ends the current one. A
// candidate may then be eligible again, and callers must not be told that none is.
const failureRetention = 30 * time.Second

// Failed records why an incarnation could not activate an identity.
func (d *Driver) Failed(id placement.Identity, inc placement.Incarnation, why placement.Failure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failureLocked(id, inc, why)
}

func (d *Driver) failureLocked(id placement.Identity, inc placement.Incarnation, why placement.Failure) {
	f := Failure{Failure: why, at: d.config.Now()}
	if m := d.group.View().Incarnation(inc); m != nil {
		f.Member = m.ID
	}
	list := append(d.mu.failures[id], f)
	d.mu.failures[id] = list[max(0, len(list)-placement.AttemptsMax):]
}

// Failures returns the recent activation failures of an identity. They all belong to one placement:
// the one in progress, or the latest one if all its candidates failed.
func (d *Driver) Failures(id placement.Identity) []Failure {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.mu.failures[id])
}

// Acknowledged signals that a read-lease holder has reported its published index, so the barrier
// may advance.
func (d *Driver) Acknowledged() {
	select {
	case d.acked <- struct{}{}:
	default:
	}
}

// pushBarrier commits a batch if the barrier can pass an incomplete removal. While read-lease
// holders hold the barrier back, it also commits one batch for each new removal. That batch carries
// the commit index, so followers publish and acknowledge the removal immediately instead of after
// the next heartbeat.
func (d *Driver) pushBarrier(ctx context.Context) {
	v := d.group.View()
	oldest, newest := v.OldestRemoval(), d.tenure.NewestRemoval()
	if oldest == 0 || (d.tenure.Barrier(v) < oldest && newest <= d.pushedRemoval.Load()) ||
		!d.pushing.CompareAndSwap(false, true) {
		return
	}
	d.pushedRemoval.Store(newest)
	d.tasks.Go(func() {
		_, err := d.group.CheckLeadership(ctx, 0)
		d.pushing.Store(false)
		if err == nil {
			d.pushBarrier(ctx) // for removals made in the meantime
		}
	})
}
