package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/bootclock"
	"github.com/berth/berth/internal/busiest"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/ctxlog"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

// MemberConfig configures a [Member].
type MemberConfig struct {
	memberConfigView //lint:ignore U1000 private.Of uses its promoted method

	// Name identifies the member, and is required. Keep it stable across restarts, so that the
	// member is chosen again for the identities that it had. If two processes use the same name,
	// the newer one supersedes the older, which gets no more placements.
	Name placement.MemberID
	// Address is the host:port at which clients reach the member's activations. berth returns it in
	// lookups, and never dials it. It is required. A wildcard host, as in ":8080" or "[::]:8080", is
	// replaced by an IP address of this machine, with a warning; see [Member.Address].
	Address string
	// Kinds are the kinds that the member hosts, by name. At least one is required.
	Kinds map[string]Kind
	// Labels are matched against placement constraints.
	Labels map[string]string
	// Weight is the member's share relative to other members. Default: [placement.WeightDefault].
	Weight uint32
	// Capacity is the maximum number of placements on the member. Zero means no limit.
	Capacity uint32
	// LeaveRate is the maximum number of activations that Leave stops per second. Zero means no
	// limit.
	LeaveRate uint32
	// Linger is how long Leave lets running activations finish before it stops them, at most
	// [LingerMax]. Zero stops them immediately. See [Member.Leave].
	Linger time.Duration
	// LingerKept lets always-on activations run during Linger too. They never finish, so call
	// [Member.EndLinger] once the others have.
	LingerKept bool
	// HandOver is how long Leave may take, after Linger, to start its busy identities on other members. It
	// moves them in waves, ahead of their requests, and serves the rest meanwhile. With [Never], the next
	// request for each identity places it. The last save can be this much later, so add it to the
	// process's grace period. The default is Never, except in package service; the maximum is [LingerMax].
	//
	// An identity is busy if it has a subscriber, or was used twice in the last minute, a second apart.
	// Kinds that have a capacity, prefer local members or settle on placement are not handed over.
	// Leave stops the rest as usual. It does so early if the cluster or the other members are in trouble,
	// or if the remaining calls of [Kind.Deactivate] would need over a third of the lease, with the handlers
	// that they wait for. It judges that by recent calls.
	//
	// Like Linger, it postpones the saves of Deactivate, so the database and any sidecar must outlast it.
	// If the servers fail meanwhile, a handler and save that unexpectedly need over half of the lease can
	// lose their unsaved state too. A [State] has none.
	HandOver time.Duration
	// Load, if not nil, returns how busy the member is, for the kinds that the leader rebalances.
	// All members must use the same unit, such as requests per second or bytes of state. The default
	// is the number of placements.
	//
	// The member calls Load about four times per lease, one call at a time, and possibly before Join
	// has returned. A slow call does not delay the lease. A panic, and a result that is negative, NaN
	// or above [placement.ReportedLoadMax], are ignored with a warning.
	Load func() float64
	// OnChange, if not nil, is called with the number of active activations after it changes. It
	// must be fast.
	OnChange func(held int)
	// OnLeaseLost, if not nil, is called each time the member loses its lease, or the cluster ends
	// its incarnation. By then no activation may act, but their callbacks may still be running. It
	// runs on its own goroutine, for which Close does not wait, and may call the member's methods.
	// If the member rejoins, it lets the cluster free the identities once this call and those
	// callbacks have returned.
	OnLeaseLost func()
	// NoRejoin makes the member stop in those cases instead of joining again. [Member.Done] then
	// closes, and [Member.Err] returns [ErrLeaseLost]. During a Leave, Leave reports the loss instead.
	//
	// To free the identities then, wait for Close, and pass [MemberState.Previous] to
	// [Member.DeclareStopped] of the next member. A new leader still waits up to 3.75s for its
	// predecessor's read leases.
	NoRejoin bool
	// RunDir, if set, lets other members take over soon after this process crashes, without a wait
	// for the lease. The member holds a lock on a file in this directory. "berth member reap" and the
	// next Join with the same name see when the kernel has released it. The directory must exist, on
	// tmpfs, ext4, XFS or Btrfs under Linux. Do not set RunDir if child processes act for the member,
	// or if the process or its machine may be restored from a memory image.
	RunDir string
	// Now replaces [BootClock] in tests. It returns the time since an arbitrary fixed point.
	Now func() time.Duration

	post   *keywork.Post // nil unless a service.Service runs the member
	linked *linkedWork   // nil unless the agent runs the member
}

func (c *MemberConfig) description() placement.Member {
	m := placement.Member{ID: c.Name, Address: c.Address, Kinds: slices.Collect(maps.Keys(c.Kinds)), Weight: c.Weight, Capacity: c.Capacity}
	for name, value := range c.Labels {
		m.Labels = append(m.Labels, placement.Label{Name: name, Value: value})
	}
	m.Normalize()
	return m
}

// validate returns an error if the cluster would reject the member, or a limit is out of range.
func (c *MemberConfig) validate() error {
	m := c.description()
	if err := m.Validate(); err != nil {
		return err
	}
	for _, name := range m.Kinds {
		kind := c.Kinds[name]
		if err := kind.validate(); err != nil {
			return fmt.Errorf("kind %s: %w", name, err)
		}
	}
	return errors.Join(
		checkRange("Linger", c.Linger, kindTimeoutMin, LingerMax),
		checkRange("HandOver", c.HandOver, kindTimeoutMin, LingerMax),
	)
}

// Member hosts activations for a cluster. It joins, renews its lease, and starts and stops
// activations as the cluster orders. If its lease expires by the local clock, it ends all
// activations before another member can be chosen, and rejoins as a new incarnation. It is safe for
// concurrent use.
type Member struct {
	memberView //lint:ignore U1000 private.Of uses its promoted method

	client             *memberClient
	config             MemberConfig // never changes
	bootClock          bool         // config.Now is BootClock
	loop               *memberLoop
	table              *activationTable
	work               *keywork.Host
	ctx                context.Context // canceled, with the reason, when the member begins to stop
	cancel             context.CancelCauseFunc
	tasks              sync.WaitGroup          // the goroutines that Close waits for
	joined             chan struct{}           // closed at the first Welcome
	done               chan struct{}           // closed when the loop has exited
	eventsDone         chan struct{}           // closed when the loop no longer handles events
	leave              chan *leaveOp           // passes calls of Leave to the loop
	events             chan func()             // functions to run on the loop; see post
	firstLeave         atomic.Pointer[leaveOp] // nil before Leave is called
	endLingerRequested atomic.Bool             // see EndLinger
	relayed            atomic.Int64            // streams that its routers relay to other members
	busy               busiest.Keys            // counts the calls of Do

	mu          sync.Mutex
	state       MemberState       // as the loop last published it
	incarnation *leaseclock.Lease // the incarnation that state describes, or nil
	searchErr   error             // the error of the last failed search for the leader
}

// MemberState is a snapshot of a member's status.
type MemberState struct {
	// Incarnation is the current incarnation, or zero while the member is not joined.
	Incarnation placement.Incarnation
	// Previous is this member's last incarnation that lost its lease, or zero. See
	// [Member.DeclareStopped].
	Previous placement.Incarnation
	// Server is the server that the member is connected to, or empty while it is disconnected.
	Server string
	// Held is the number of active activations.
	Held int
	// Lost is the number of times that the member has lost its lease.
	Lost int
	// LeaseLeft is the time left on the lease.
	LeaseLeft time.Duration
}

// Join starts a member and waits until it has joined the cluster. ctx limits only the wait: the
// member runs until [Member.Leave] or [Member.Close].
//
// Join returns [ErrInvalid] for an invalid config, [ErrPermissionDenied] if a live member of
// another caller has the name, and [ErrClosed] if the client is closed. If ctx is done first, the
// error wraps its cause and the reason why no server accepted the member, if there is one, such as
// [ErrMemberBlocked].
//
// Join also returns ErrInvalid if a kind has another [Store.ID] than on its other members. If those are
// cordoned, it first waits for them to leave.
func (c *Client) Join(ctx context.Context, config MemberConfig) (*Member, error) {
	client := c.forMember()
	if client.isClosed() {
		return nil, errClientClosed
	}
	config.Address = client.dialableAddress(ctx, config.Name, config.Address)
	config.applyDefaults()
	if err := config.validate(); err != nil {
		return nil, &Error{Reason: apiv1.ReasonInvalidArgument, Message: err.Error(), err: err}
	}
	config.applyDefaultLimits()
	recorder, err := newRunRecorder(config.RunDir, client.logger)
	if err != nil {
		return nil, err
	}
	bootClock := config.Now == nil
	if bootClock {
		config.Now = BootClock
	}
	x := &Member{
		client: client, config: config, bootClock: bootClock, joined: make(chan struct{}), done: make(chan struct{}), leave: make(chan *leaveOp),
		events: make(chan func(), 1024), eventsDone: make(chan struct{}),
	}
	x.ctx, x.cancel = context.WithCancelCause(ctxlog.With(context.Background(), client.loggerOrDefault))
	x.work = x.newWorkHost()
	x.table, err = newActivationTable(x.ctx, x, &x.config, client, &x.tasks)
	if err == nil {
		err = client.metrics.observeLease(x)
	}
	if err != nil {
		x.cancel(ErrClosed)
		return nil, fmt.Errorf("join: create metrics: %w", err)
	}
	x.loop = newMemberLoop(x)
	x.loop.recorder = recorder
	go x.loop.run()
	select {
	case <-x.joined:
		if err := x.startStoredWork(ctx); err != nil {
			return nil, err
		}
		client.addLocalMember(x)
		return x, nil
	case <-ctx.Done():
		x.cancel(ErrClosed)
		<-x.done
		if x.searchErr != nil { // needs no lock: all searches have returned
			return nil, fmt.Errorf("join: %w: %w", context.Cause(ctx), x.searchErr)
		}
		return nil, fmt.Errorf("join: %w", context.Cause(ctx))
	case <-client.closed:
		x.Close()
		return nil, errClientClosed
	case <-x.done:
		return nil, context.Cause(x.ctx)
	}
}

// recordSearchError records why a search for the leader failed. The error of a canceled search does
// not replace an earlier, more informative one.
func (m *Member) recordSearchError(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil && (m.searchErr == nil || m.ctx.Err() == nil) {
		m.searchErr = err
	}
}

// State returns the member's current status. Like [Activation.Check], it reads the clock: Held is
// zero once the lease has expired.
func (m *Member) State() MemberState {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.state
	if m.incarnation != nil {
		s.LeaseLeft = m.incarnation.Remaining()
	}
	if s.LeaseLeft <= 0 {
		s.Held = 0
	}
	return s
}

// Done returns a channel that is closed when the member has stopped.
func (m *Member) Done() <-chan struct{} { return m.done }

// Err returns why the member stopped on its own: [ErrClusterMismatch], [ErrInvalid],
// [ErrPermissionDenied] or, with [MemberConfig.NoRejoin], [ErrLeaseLost]. It returns nil while the
// member is running, and after Leave or Close.
func (m *Member) Err() error {
	if err := context.Cause(m.ctx); !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

// Leave shuts the member down gracefully, so that its identities can be placed elsewhere without
// waiting for the lease. The member stops accepting placements, and stops each activation with
// [ErrLeaving], at the rate of [MemberConfig.LeaveRate]. It releases each activation when its
// handlers, Run and Deactivate have returned, and then leaves the cluster.
//
// With [MemberConfig.Linger], the member first cordons itself, so that it gets no new placements,
// and stops only its always-on identities. It serves the others until they have stopped, for example
// through [Activation.Stop] or [Kind.IdleTimeout], or until Linger has passed. If ctx has a deadline,
// this wait ends early enough to stop the rest. [Member.EndLinger] ends it immediately. Within the
// same limits, Leave then waits for the streams that the member's HTTP routers relay.
//
// If a [State] has jobs, the member then cordons itself, and keeps serving until its running jobs have
// finished, for up to 9.5s, or longer with [Kind.StopTimeout]. A key moves instead of starting another.
// A deadline and EndLinger end that wait too.
//
// With [MemberConfig.HandOver], the member then moves its busy identities ahead of their requests. A
// deadline and EndLinger end that in the same way. Leave logs how many it has moved, and why it ended.
//
// If ctx is done first, the member stops as in [Member.Close], which cancels any saves in progress,
// and Leave returns a [*LeaveError] that lists the remaining identities. They
// become free when the lease expires. Their callbacks may still be running; [Member.Close] waits
// for them. If the lease expires before everything is released, the *LeaveError wraps
// [ErrLeaseLost].
//
// If ctx has a deadline, a lingering Leave reserves time to stop the remaining activations: the longest
// timeouts of a stop, but at most half of the time, plus what LeaveRate needs. A member that loses its
// lease during Leave does not rejoin.
//
// A later call waits for the first one and returns the same result. Its ctx limits only that wait.
// After Close, Leave returns [ErrClosed].
func (m *Member) Leave(ctx context.Context) error {
	x := &leaveOp{ctx: ctx, began: time.Now(), active: make(chan *leaveOp, 1), done: make(chan struct{})}
	var l *leaveOp
	select {
	case m.leave <- x:
		l = <-x.active
	case <-m.ctx.Done(): // the member is stopping or has stopped
		l = m.firstLeave.Load()
		if l != nil {
			break
		}
		select {
		case <-m.done:
			return ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if l != x {
		select {
		case <-l.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	<-l.done
	select {
	case <-m.done:
	case <-ctx.Done(): // l.err lists what has not stopped
	}
	if l == x {
		privateMember{m}.awaitRelayed(ctx)
	}
	return l.err
}

// Close stops the member immediately. It cancels the contexts of all activations and handlers, and
// waits for the handlers and the [Kind] callbacks to return. [Kind.StopTimeout] limits the wait for
// handlers and Deactivate. The cluster is not notified, and finds out when the lease expires.
func (m *Member) Close() {
	m.cancel(ErrClosed)
	m.EndLinger()
	<-m.done
}

// LeaveError lists the identities that [Member.Leave] had not released when its context was done or
// the lease expired.
type LeaveError struct {
	// Left holds the identities in ascending order.
	Left []placement.Identity
	// Err is the context's cause or [ErrLeaseLost], or wraps both.
	Err error
}

func (e *LeaveError) Error() string {
	first, more := e.Left[:min(len(e.Left), 3)], ""
	if len(e.Left) > len(first) {
		more = " …"
	}
	what := "had not stopped"
	if errors.Is(e.Err, ErrLeaseLost) {
		what = "were not released"
	}
	return fmt.Sprintf("%d activations %s, %v%s: %v", len(e.Left), what, first, more, e.Err)
}

// Unwrap returns Err.
func (e *LeaveError) Unwrap() error { return e.Err }

// post runs f on the member's loop, unless the member has stopped.
func (m *Member) post(f func()) {
	select {
	case m.events <- f:
	case <-m.eventsDone:
	}
}

// send sends a message to the leader, or drops it if there is no stream. Only the member's loop may call it.
func (m *Member) send(msg *apiv1.FromMember) {
	if stream := m.loop.stream; stream != nil {
		stream.Send(msg)
	}
}

// Address returns the address that lookups return for the member. It differs from
// [MemberConfig.Address] only if that was a wildcard.
func (m *Member) Address() string { return m.config.Address }

// BootClock is the default clock for leases. It returns the time since an arbitrary point.
//
// On Linux it follows CLOCK_BOOTTIME, which is never set and keeps running while the machine is
// suspended, so a lease cannot outlive a suspension. Elsewhere it is the monotonic clock. If that
// clock stops during a suspension, a machine that hosts activations must not be suspended.
func BootClock() time.Duration { return bootclock.Now() }
