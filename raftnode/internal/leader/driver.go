package leader

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// Config is what a Driver is given beside its tenure.
type Config struct {
	// MemberTTL is the lease that a keepalive is answered with, and ReadLease the longest that servers are granted; zero for none. The tenure's
	// Start has announced both.
	MemberTTL, ReadLease time.Duration
	// Patience is how long a keepalive waits for a batch that goes anyway before it makes one.
	Patience time.Duration
	// ActivationTimeout is how long an owner may take to confirm, for kinds that do not say.
	ActivationTimeout time.Duration
	// Level is the newest feature level that this server understands; zero when it is not to be raised.
	Level uint32
	// Now reads the clock of leases.
	Now func() lease.Instant
}

// Proposer is what a Driver needs of the group.
type Proposer interface {
	View() *snapshot.View
	ProposeAll(ctx context.Context, commands [][]byte) ([]group.Outcome, error)
	Pulse(ctx context.Context, delay time.Duration) (group.Pulse, error)
	Servers() []group.Server
}

// Driver does the work of one tenure.
type Driver struct {
	config Config
	tenure *group.Tenure
	group  Proposer
	begun  lease.Instant // from then on what former leaders granted is waited for
	tasks  sync.WaitGroup

	acked     chan struct{} // a holder of a read lease has said something
	pushing   atomic.Bool   // a batch for the barrier's sake is on its way
	told      atomic.Uint64 // the newest removal that a batch was made for
	drain     drain
	record    record
	saturated atomic.Pointer[map[string]map[placement.Incarnation]Saturation] // by kind

	mu struct {
		sync.Mutex
		members  *lease.Members
		sessions map[placement.Incarnation]*Session
		orders   orderBook
		watches  map[placement.Identity]map[*Watch]struct{}
		removing map[placement.Identity]struct{} // those of them that were being removed when somebody began to watch
		failures map[placement.Identity][]Failure
		proposed map[placement.Incarnation]bool // their ends are on their way, or that they stand for their names again
		locks    lockWork
		again    []placement.SessionID          // sessions whose expiry has to be proposed again
		ended    map[placement.Incarnation]bool // an operator wants them to end: they are not kept any more
		heirless []placement.Incarnation        // they are kept, and who superseded them has ended
	}
}

// Failure is one candidate's failure to activate.
type Failure struct {
	Member placement.MemberID
	placement.Failure
	at lease.Instant
}

// New returns the driver of a tenure; Run starts it.
func New(t *group.Tenure, g Proposer, c Config) *Driver {
	d := &Driver{config: c, tenure: t, group: g, acked: make(chan struct{}, 1)}
	d.mu.sessions = map[placement.Incarnation]*Session{}
	d.drain.windows = map[placement.Incarnation]*stopWindow{}
	d.mu.orders = newOrderBook()
	d.mu.watches, d.mu.removing = map[placement.Identity]map[*Watch]struct{}{}, map[placement.Identity]struct{}{}
	d.mu.failures = map[placement.Identity][]Failure{}
	d.mu.proposed = map[placement.Incarnation]bool{}
	d.mu.locks = newLockWork()
	d.mu.ended = map[placement.Incarnation]bool{}
	v, now := g.View(), c.Now()
	d.begun = now
	var alive []placement.Incarnation
	for m := range v.Members() {
		if m.State.Alive() {
			alive = append(alive, m.Incarnation)
		}
	}
	d.mu.members = lease.NewMembers(now, time.Duration(v.Cluster.MaxMemberTTL), c.MemberTTL, alive)
	d.lookLocksLocked(v, now) // nobody else knows of the driver yet
	return d
}

// Tenure is the tenure whose work it does.
func (d *Driver) Tenure() *group.Tenure { return d.tenure }

// Run works until the tenure ends.
func (d *Driver) Run(feed *group.Feed) {
	ctx := d.tenure.Context()
	var clock sync.Once
	for {
		d.pushBarrier(ctx)
		changes, view, gap, err := feed.Next(ctx)
		if err != nil {
			break
		}
		if gap { // as in the beginning
			d.look(view)
			clock.Do(func() { d.tasks.Go(func() { d.watchClock(ctx) }) })
		}
		for _, entry := range changes { // others may come between: there may be many
			d.note(entry)
		}
	}
	d.endSessions()
	d.tasks.Wait()
}

// look finds all there is to do in a view. Looking through a large one takes a while: who has joined, or opened a session, since it was made
// may have been kept already, so that only the newest view says who has ended.
func (d *Driver) look(v *snapshot.View) {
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
	now := d.config.Now() // from now on owners know what they have to do
	for inc := range alive {
		d.mu.members.Joined(inc, now)
	}
	for _, inc := range d.mu.members.All() {
		if m := newest.Incarnation(inc); m == nil || !m.State.Alive() {
			d.memberEndedLocked(inc)
		}
	}
	for id, o := range d.mu.orders.byID {
		e, _ := v.Lookup(id)
		if e.Epoch == o.Epoch && needsOrder(e) && e.Draining == o.Stop {
			continue
		}
		d.mu.orders.remove(id, now)
		if !o.Stop && e.Epoch != o.Epoch {
			d.passedOverLocked(id, o.owner, o.Epoch)
		}
	}
	for _, p := range open {
		if d.mu.orders.byID[p.Identity] == nil {
			d.orderLocked(p.Identity, p.Entry, now)
		}
	}
	d.lookLocksLocked(v, now)
	d.wakeAllLocked()
}

// note takes changes in.
func (d *Driver) note(changes []fsm.Change) {
	now := d.config.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		switch c.Type {
		case fsm.MemberJoined:
			d.drain.changed.Store(true)
			d.mu.members.Joined(c.Member.Incarnation, now)
		case fsm.MemberChanged:
			d.drain.changed.Store(true)
		case fsm.MemberEnded:
			d.memberEndedLocked(c.Member.Incarnation)
		case fsm.PlacementChanged:
			d.mu.orders.remove(c.Identity, now)
			said := c.Cause == fsm.CauseRelease || c.Failed != nil && c.Failed.Code != placement.FailureTimeout && *c.Failed != triedNot // by the candidate
			if c.Before.Phase == placement.Pending && c.Before.Epoch != c.Entry.Epoch && !said {
				d.passedOverLocked(c.Identity, c.Before.Owner, c.Before.Epoch)
			}
			if c.Cause != fsm.CauseFail { // it is not about another candidate
				delete(d.mu.failures, c.Identity)
			}
			if needsOrder(c.Entry) {
				d.orderLocked(c.Identity, c.Entry, now)
			}
			d.wakeLocked(c.Identity)
		case fsm.RemovalsCompleted:
			d.wakeRemovingLocked()
		case fsm.SessionOpened, fsm.SessionEnded, fsm.LockQueued, fsm.LockGranted, fsm.LockReleased, fsm.LockLost:
			d.noteLockLocked(c, now)
		}
	}
}

// needsOrder reports whether the owner of a placement has to activate or stop it.
func needsOrder(e placement.Entry) bool { return e.Phase == placement.Pending || e.Draining }

// orderLocked notes what an owner has to do, and tells it when it is there.
func (d *Driver) orderLocked(id placement.Identity, e placement.Entry, now lease.Instant) {
	order := Order{id, e.Epoch, e.Draining}
	d.mu.orders.add(e.Owner, order, now)
	if s := d.mu.sessions[e.Owner]; s != nil {
		s.add(order)
	}
}

// passedOverLocked tells a candidate that its activation is not wanted any more, or it would go on with it for nothing.
func (d *Driver) passedOverLocked(id placement.Identity, owner placement.Incarnation, epoch placement.Epoch) {
	if s := d.mu.sessions[owner]; s != nil {
		s.add(Order{id, epoch, true})
	}
}

func (d *Driver) memberEndedLocked(inc placement.Incarnation) {
	d.mu.members.Ended(inc)
	d.drain.changed.Store(true)
	delete(d.mu.proposed, inc)
	delete(d.mu.ended, inc)
	if s := d.mu.sessions[inc]; s != nil {
		s.end(ErrGone)
	}
	for o := range d.mu.orders.of(inc) {
		delete(d.mu.failures, o.Identity)
	}
	d.mu.orders.removeOwner(inc)
	d.wakeAllLocked() // whoever waits for something that it owned
}

// Attach opens the session of an incarnation; one that it had before ends. Everything that the member has to do is
// ordered anew. It fails with ErrGone when the incarnation is not alive.
func (d *Driver) Attach(inc placement.Incarnation) (*Session, error) {
	if m := d.group.View().Incarnation(inc); m == nil || !m.State.Alive() {
		return nil, ErrGone
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.mu.sessions[inc]; old != nil {
		old.end(ErrReplaced)
	}
	var all []Order
	for o := range d.mu.orders.of(inc) {
		all = append(all, o.Order)
	}
	s := newSession(inc, all...)
	d.mu.sessions[inc] = s
	return s, nil
}

// Detach ends a session, unless it was replaced.
func (d *Driver) Detach(s *Session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.sessions[s.Incarnation] == s {
		delete(d.mu.sessions, s.Incarnation)
	}
}

func (d *Driver) endSessions() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.mu.sessions {
		s.end(group.ErrNotLeader)
	}
}

// Keepalive answers a member's request for more time: the TTL, to be counted from when the member asked. Zero is no more
// time than it has: that is what a member gets from the entry on that blocked it, until it ends. It fails with ErrGone when the incarnation
// cannot be kept, and with the errors of a pulse.
func (d *Driver) Keepalive(ctx context.Context, inc placement.Incarnation) (time.Duration, error) {
	return d.keep(ctx, inc, d.config.Patience)
}

// Resume is Keepalive for a member that comes back: what it has to do waits for that, so the answer waits for nothing.
func (d *Driver) Resume(ctx context.Context, inc placement.Incarnation) (time.Duration, error) {
	return d.keep(ctx, inc, 0)
}

func (d *Driver) keep(ctx context.Context, inc placement.Incarnation, patience time.Duration) (time.Duration, error) {
	p, err := d.group.Pulse(ctx, patience)
	if err != nil {
		return 0, err
	}
	if p.Tenure != d.tenure {
		return 0, group.ErrNotLeader // the tables of this driver are another tenure's
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	// Invariant: the view is loaded under the lock. An expiry that was decided, carried out and noted would be forgotten
	// by the table, and must be in the view then.
	v := d.group.View()
	m := v.Incarnation(inc)
	if d.mu.ended[inc] {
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
		d.mu.heirless = append(d.mu.heirless, inc)
	}
	return d.config.MemberTTL, nil
}

// MemberTTL is the lease that members are granted.
func (d *Driver) MemberTTL() time.Duration { return d.config.MemberTTL }

// LeaseLeft is how long an incarnation's lease may last at the longest, as far as this tenure knows.
func (d *Driver) LeaseLeft(inc placement.Incarnation) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.members.Left(inc, d.config.Now())
}

// Attached says whether an incarnation has a session.
func (d *Driver) Attached(inc placement.Incarnation) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.sessions[inc] != nil
}

// failuresKept is how long the reasons of failures are kept for whoever asked for the placement. They are over when another placement
// begins, and when anything but a failure ends it: then another candidate may take the identity, and nobody is to be told that none may.
const failuresKept = 30 * time.Second

// Failed notes why an incarnation could not activate something.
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

// Failures returns why candidates for an identity failed lately, in one placement: the one that goes on, or the newest, which came to nothing.
func (d *Driver) Failures(id placement.Identity) []Failure {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.mu.failures[id])
}

// Acknowledged is called when a holder of a read lease has said what it has published: the barrier may move.
func (d *Driver) Acknowledged() {
	select {
	case d.acked <- struct{}{}:
	default:
	}
}

// pushBarrier makes a batch when the barrier may pass a removal that it has not passed yet. While holders of read leases keep
// it back it makes one for each removal that is new: an entry says what is committed before it, so they publish the removal and
// acknowledge it at once, and not after the next heartbeat.
func (d *Driver) pushBarrier(ctx context.Context) {
	v := d.group.View()
	oldest, newest := v.OldestRemoval(), d.tenure.NewestRemoval()
	if oldest == 0 || d.tenure.Barrier(v) < oldest && newest <= d.told.Load() || !d.pushing.CompareAndSwap(false, true) {
		return
	}
	d.told.Store(newest)
	d.tasks.Go(func() {
		_, err := d.group.Pulse(ctx, 0)
		d.pushing.Store(false)
		if err == nil {
			d.pushBarrier(ctx) // for what was removed meanwhile
		}
	})
}
