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

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Kind is how a member hosts one kind of identities. All functions may be nil.
type Kind struct {
	// Activate makes an activation ready. It must not act on the outside yet: another member may have been chosen
	// meanwhile. An error gives the identity to the next candidate, with the error's text as the reason. ctx ends when
	// the answer is not wanted any more. Up to Activating calls run at once, in the order in which the identities were placed.
	// When another member was chosen, or the activation is asked to stop before it begins, Run may not be called: what was made ready
	// is given up when a.Context() ends (context.AfterFunc).
	Activate func(ctx context.Context, a *Activation) error
	// Run is the activation's life, on a goroutine of its own, from the moment when the cluster has agreed that this
	// member owns the identity. It must return when a.Context() ends. When it returns by itself, the activation is over
	// and the identity is free; Activation.Fail says that it ended by a fault. Without Run an activation lasts until its context ends.
	// A function that ends its goroutine, as t.FailNow does, has returned; Activate has failed then.
	Run func(a *Activation)
}

// Activating is how many calls of Kind.Activate a member runs at once.
const Activating = placement.ActivatingMax

// MemberConfig says what a member is.
type MemberConfig struct {
	// Name is the member's alone, and is kept over restarts: what it had when it vanished comes back to it. When two processes have one
	// name, the newer one takes the place of the other, which is given nothing any more. Needed.
	Name placement.MemberID
	// Address is where the member's activations are reached by whoever looks them up, host:port. berth never dials it.
	// Needed.
	Address string
	// Kinds are what the member hosts, by name. Needed.
	Kinds map[string]Kind
	// Labels are what placement constraints can refer to.
	Labels map[string]string
	// Weight is the member's share relative to the others. Default placement.WeightDefault.
	Weight uint32
	// Capacity is the most placements that it takes. Zero is no limit.
	Capacity uint32
	// LeaveRate bounds how many activations a second Leave stops. Zero is all at once.
	LeaveRate uint32
	// OnChange, unless it is nil, is called after activations came or went, with how many are held; it must be quick.
	OnChange func(held int)
	// Now takes the place of the clock, in tests: the time since any moment.
	Now func() time.Duration
}

func (c *MemberConfig) description() placement.Member {
	m := placement.Member{ID: c.Name, Address: c.Address, Kinds: slices.Collect(maps.Keys(c.Kinds)), Weight: c.Weight, Capacity: c.Capacity}
	for name, value := range c.Labels {
		m.Labels = append(m.Labels, placement.Label{Name: name, Value: value})
	}
	m.Normalize()
	return m
}

// Member hosts activations for a cluster. It joins, renews its lease, activates what it is chosen for, and stops what it is
// asked to stop. When its lease runs out it ends every activation by its own clock, before another member can be chosen, and
// joins again as a new incarnation. It is safe for concurrent use.
type Member struct {
	client *Client
	config MemberConfig
	ctx    context.Context
	cancel context.CancelCauseFunc
	tasks  sync.WaitGroup
	joined chan struct{} // closed at the first welcome
	done   chan struct{} // closed when the loop has ended
	leave  chan *leaving
	events chan func()
	turns  turns                   // of Kind.Activate
	loop   *loop                   // its fields belong to its goroutine
	enough atomic.Bool             // a search for the leader asks no other server any more
	left   atomic.Pointer[leaving] // the first Leave; nil before
	ready  sync.Map                // *Activation by placement.Identity, of those that act, or wait for the cluster's consent

	mu      sync.Mutex
	state   MemberState
	life    *life // that state is of; nil for none
	refusal error // what the last search for a session failed with
}

// MemberState is how a member is doing.
type MemberState struct {
	// Incarnation is the current one; zero while there is none.
	Incarnation placement.Incarnation
	// Server is the server that the session is with; empty while there is none.
	Server string
	// Held is the number of activations that act.
	Held int
	// Lost is how often the member lost its lease.
	Lost int
	// LeaseLeft is how much of the lease there is.
	LeaseLeft time.Duration
}

// Join starts a member and waits until it has joined. ctx bounds the waiting alone; the member lives until Leave or
// Close. Errors are a description that is not valid (ErrInvalid), a client that was closed (ErrClosed), and ctx's, with the reason why
// no server has taken the member, as far as there is one: ErrMemberBlocked for example.
func (c *Client) Join(ctx context.Context, config MemberConfig) (*Member, error) {
	if c.conn.closed.Load() {
		return nil, errClientClosed
	}
	m := config.description()
	if err := m.Validate(); err != nil {
		return nil, &Error{Reason: apiv1.ReasonInvalidArgument, Message: err.Error(), err: err}
	}
	if config.Now == nil {
		config.Now = BootClock
	}
	x := &Member{
		client: c, config: config, joined: make(chan struct{}), done: make(chan struct{}), leave: make(chan *leaving),
		events: make(chan func(), 1024), turns: turns{free: Activating},
	}
	x.ctx, x.cancel = context.WithCancelCause(context.Background())
	x.loop = newLoop(x)
	go x.loop.run()
	select {
	case <-x.joined:
		return x, nil
	case <-ctx.Done():
		x.cancel(ErrClosed)
		<-x.done
		if err := x.refused(); err != nil {
			return nil, fmt.Errorf("join: %w: %w", context.Cause(ctx), err)
		}
		return nil, fmt.Errorf("join: %w", context.Cause(ctx))
	case <-c.conn.probes.ctx.Done(): // the client is closed
		x.Close()
		return nil, errClientClosed
	case <-x.done:
		return nil, context.Cause(x.ctx)
	}
}

// searched notes what a search for a session failed with. One that was broken off says less than one before.
func (m *Member) searched(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil && (m.refusal == nil || m.ctx.Err() == nil) {
		m.refusal = err
	}
}

func (m *Member) refused() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refusal
}

// State returns how the member is doing. It reads the clock, as Activation.Check does: nothing is held when the lease is over.
func (m *Member) State() MemberState {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.state
	if m.life != nil {
		s.LeaseLeft = m.life.left()
	}
	if s.LeaseLeft <= 0 {
		s.Held = 0
	}
	return s
}

// Done is closed when the member has ended.
func (m *Member) Done() <-chan struct{} { return m.done }

// Err says why the member has ended by itself: ErrClusterMismatch, or ErrInvalid. It is nil while it lives, and after
// Leave and Close.
func (m *Member) Err() error {
	if err := context.Cause(m.ctx); !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

// Leave ends the member in order: it takes nothing new, every activation's context ends with ErrLeaving, all at once or so
// many a second, each is released when its Run has returned, and then the member is gone; nobody waits for a lease. When ctx
// ends first, what has not stopped is left to the lease, and the error is a *LeaveError that says what that is: functions of Kind may
// still run then, for which Close waits. When the member leaves already, or has left, Leave waits for that and returns the same; the end of its ctx
// then ends the waiting alone. Of a member that was closed it returns ErrClosed.
//
// If the lease expires before everything is released, the *LeaveError wraps ErrLeaseLost.
func (m *Member) Leave(ctx context.Context) error {
	x := &leaving{ctx: ctx, under: make(chan *leaving, 1), done: make(chan struct{})}
	var l *leaving
	select {
	case m.leave <- x:
		l = <-x.under
	case <-m.ctx.Done(): // it ends, or has ended
		if l = m.left.Load(); l != nil {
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
	case <-ctx.Done(): // the error says what has not stopped
	}
	return l.err
}

// Close ends the member at once: every activation's context ends, and the cluster learns of it when the lease does. It
// waits for the functions of Kind to return.
func (m *Member) Close() {
	m.cancel(ErrClosed)
	<-m.done
}

// LeaveError names what Leave had not released when its context ended or the lease expired.
type LeaveError struct {
	// Left are the identities, ascending.
	Left []placement.Identity
	// Err is the cause of the context's end, or ErrLeaseLost.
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

// leaving is a Leave.
type leaving struct {
	ctx     context.Context
	under   chan *leaving // the loop says which one is under way: this one, or one that was there before
	done    chan struct{} // closed at its end
	err     error         // what it ended with
	since   time.Duration // by the member's clock
	stopped int           // activations that were stopped, by the member or the cluster

	queue      []*Activation        // those that Leave has yet to stop
	more       bool                 // the loop should stop more of them without waiting for an event
	unreleased []placement.Identity // those that were not released when the lease expired
}

func (x *leaving) finish(err error) {
	select {
	case <-x.done:
	default:
		x.err = err
		close(x.done)
	}
}

// post has f run by the member's loop, unless the member has ended.
func (m *Member) post(f func()) {
	select {
	case m.events <- f:
	case <-m.ctx.Done():
	}
}

var errNoServer = errors.New("no server takes the member")
