package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// memberLoop is the event loop that owns a member's state. It runs on one goroutine, and receives
// events from the stream, the Kind callbacks and the clock.
type memberLoop struct {
	m           *Member
	incarnation *incarnation       // nil while the member is not joined
	stream      *leaderdial.Stream // nil while disconnected from the leader
	prevAddress string             // server address of the previous stream, if any
	successor   string             // address of a leader that watch has reported and no search has tried
	watch       leaderdial.Watch   // outlasts the stream, so that it also ends the backoff of a search
	connecting  bool
	dialer      *leaderdial.Dialer
	stopSearch  atomic.Bool
	unverified  [][]*Activation
	searchDone  chan searchResult // unbuffered, so the sender can close a stream that is not received
	// The loop holds activationsMu to change activations, and other goroutines to read it.
	activationsMu sync.RWMutex
	activations   map[placement.Identity]*Activation
	kinds         map[string]*hostedKind // never changes
	stopWaits     map[*Activation]*stopWait
	// of ended incarnations, or never confirmed, with a callback still running
	orphans  map[placement.Identity]*Activation
	deferred map[placement.Identity]*apiv1.Held               // orders that wait for a callback to return
	waiters  map[placement.Identity][]chan<- activationResult // callers of Member.Activate
	// of a Join in doubt; nil before the first attempt
	join       *apiv1.Retry
	backoff    *backoff.ExponentialBackOff
	connectAt  time.Duration // earliest time of the next search
	keepalives lease.Asking
	load       loadProbe
	ttl        time.Duration
	reports    reportQueue
	leaving    *leaveOp
	lingering  *linger // a Leave that stops nothing yet; leaving is nil until that ends
	drained    bool    // the cluster has acknowledged Drain
	held       int
	lost       int
	fenced     <-chan struct{} // closed when the incarnation ends

	previous     placement.Incarnation // the last incarnation that lost its lease
	declarations []*declaration
	abandonedAt  time.Time // when the loop last gave up on a callback of an orphan
}

func newMemberLoop(m *Member) *memberLoop {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval, b.MaxInterval = 20*time.Millisecond, reconnectDelayMax/2
	l := &memberLoop{
		m: m, backoff: b, keepalives: lease.NewAsking(uint64(time.Now().UnixNano())), activations: map[placement.Identity]*Activation{}, orphans: map[placement.Identity]*Activation{},
		deferred: map[placement.Identity]*apiv1.Held{}, waiters: map[placement.Identity][]chan<- activationResult{},
		reports: newReportQueue(0), searchDone: make(chan searchResult),
		kinds: map[string]*hostedKind{}, stopWaits: map[*Activation]*stopWait{},
	}
	l.dialer = m.newDialer(l.stopSearch.Load)
	for name, kind := range m.config.Kinds {
		l.kinds[name] = newHostedKind(l, name, kind)
	}
	return l
}

const (
	// loopTick is the interval of the loop's periodic work.
	loopTick = 50 * time.Millisecond
	// reconnectDelayMax is the maximum delay between searches for the leader, including up to 50%
	// jitter.
	reconnectDelayMax = time.Second
)

// alwaysReady is a closed channel.
var alwaysReady = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// run processes events until the member stops.
func (l *memberLoop) run() {
	defer close(l.m.done)
	defer l.m.tasks.Wait()
	defer close(l.m.eventsDone)
	ticker := time.NewTicker(loopTick)
	defer ticker.Stop()
	defer l.awaitOrphans(ticker.C)
	l.connect()
	for {
		l.publish()
		var inbox <-chan *apiv1.ToMember
		var down <-chan error
		if l.stream != nil {
			inbox, down = l.stream.Inbox, l.stream.Down
		}
		var more <-chan struct{}
		if l.leaving != nil && l.leaving.more {
			more = alwaysReady
		}
		select {
		case <-more: // leaveStep continues below
		case f := <-l.m.events:
			f()
			l.drainEvents()
		case msg := <-inbox:
			l.handleMessage(msg)
		case err := <-down:
			l.onStreamDown(err)
		case address := <-l.watch.Successor:
			l.onLeaderChanged(address)
		case <-l.fenced:
			l.onLeaseExpired()
		case <-ticker.C:
			l.tick()
		case x := <-l.searchDone:
			l.connecting = false
			l.handleSearchResult(x.stream, x.err, x.incarnation)
			if l.successor != "" { // reported during a search that has failed
				l.connectAt = 0
				l.connect()
			}
		case x := <-l.m.leave:
			l.beginLeave(x)
		case <-l.m.ctx.Done():
			l.close()
			return
		}
		if l.lingering != nil {
			l.lingerStep()
		}
		if l.leaving != nil && l.leaveStep() {
			l.close()
			return
		}
		if l.stream != nil {
			l.reports.flush(l.stream.Send, l.m.config.Now)
		}
	}
}

// drainEvents runs the events that are already queued.
func (l *memberLoop) drainEvents() {
	for range cap(l.m.events) {
		select {
		case f := <-l.m.events:
			f()
		default:
			return
		}
	}
}

// publish copies the loop's state for Member.State, and calls OnChange.
func (l *memberLoop) publish() {
	l.m.mu.Lock()
	before := l.m.state.Held
	l.m.state, l.m.incarnation = MemberState{Held: l.held, Lost: l.lost, Previous: l.previous}, l.incarnation
	s := &l.m.state
	if l.incarnation != nil {
		s.Incarnation = l.incarnation.id
	}
	if l.stream != nil {
		s.Server = l.stream.Server
	}
	l.m.mu.Unlock()
	if l.held != before && l.m.config.OnChange != nil {
		l.m.config.OnChange(l.held)
	}
}

// renewLease applies a keepalive response. A ttl of zero grants no more time, because the member is
// blocked. The cluster then orders it to stop its activations, and the incarnation ends when they
// are released or the lease expires.
func (l *memberLoop) renewLease(requestedAt, ttl time.Duration) {
	if ttl <= 0 {
		return
	}
	l.incarnation.extend(requestedAt, ttl)
	l.ttl = ttl
}

// onStreamDown handles the loss of the stream to the leader.
func (l *memberLoop) onStreamDown(err error) {
	l.m.client.conn.config.Logger.Debug("member's stream to the leader ended", "member", l.m.config.Name, "error", err)
	l.closeStream()
	l.connect()
}

// onLeaderChanged resumes at the successor of the leader of the latest stream.
func (l *memberLoop) onLeaderChanged(address string) {
	l.watch.Stop()
	l.successor, l.connectAt = address, 0
	l.backoff.Reset()
	l.onStreamDown(errors.New("a follower reports a new leader"))
}

// closeStream closes the current stream. It does so in the background, because closing waits for
// the stream's goroutines.
func (l *memberLoop) closeStream() {
	if l.stream != nil {
		l.m.tasks.Go(l.stream.Close)
		l.prevAddress, l.stream, l.unverified = l.stream.Address, nil, nil
	}
}

// onLeaseExpired ends the incarnation after its lease has expired locally, and rejoins.
func (l *memberLoop) onLeaseExpired() {
	l.fenced = nil
	if l.incarnation == nil || l.m.ctx.Err() != nil {
		return
	}
	id, held := l.incarnation.id, l.held
	l.endIncarnation(ErrLeaseLost)
	l.onLeaseLost(id)
	l.m.client.conn.config.Logger.Warn("member lost its lease and is stopping all activations", "member", l.m.config.Name, "incarnation", id, "held", held)
	l.closeStream()
	l.connect()
}

// handleGone ends the incarnation after the cluster has reported it as gone.
func (l *memberLoop) handleGone() {
	if l.incarnation == nil {
		return
	}
	id, expected := l.incarnation.id, l.leaving != nil
	l.endIncarnation(ErrLeaseLost)
	if !expected {
		l.onLeaseLost(id)
	}
}

// endIncarnation ends the incarnation and discards its state. Activations with a running callback
// become orphans: this process does not activate their identities again until the callback returns.
func (l *memberLoop) endIncarnation(cause error) {
	l.incarnation.cancel(cause)
	l.endLinger()
	if x := l.leaving; x != nil {
		x.queue, x.unreleased = nil, append(x.unreleased, l.unreleased()...)
	}
	l.incarnation, l.fenced, l.drained = nil, nil, false
	ended := l.activations
	l.activationsMu.Lock()
	l.activations = map[placement.Identity]*Activation{}
	l.activationsMu.Unlock()
	clear(l.deferred)
	for _, a := range ended {
		a.endSpan(cause)
		l.orphan(a, cause)
	}
	for id := range l.waiters {
		l.notifyWaiters(id, activationResult{err: cause})
	}
	l.reports = newReportQueue(l.reports.nonce)
	l.held = 0
}

// handleMessage handles a message from the leader.
func (l *memberLoop) handleMessage(msg *apiv1.ToMember) {
	switch x := msg.Message.(type) {
	case *apiv1.ToMember_Alive:
		l.m.client.conn.endpoints.Update(x.Alive.Servers)
		if requestedAt, ok := l.keepalives.Answered(x.Alive.Nonce); ok {
			l.renewLease(time.Duration(requestedAt), x.Alive.Ttl.AsDuration())
		}
	case *apiv1.ToMember_Activate:
		for _, h := range x.Activate.Held {
			if !l.refuseOrder(h) {
				l.activate(h)
			}
		}
	case *apiv1.ToMember_Cordoned:
		l.handleCordoned(x.Cordoned)
	case *apiv1.ToMember_Stop:
		for _, h := range x.Stop.Held {
			l.handleStop(h)
		}
	case *apiv1.ToMember_Owned:
		l.handleOwned(x.Owned.GetHeld())
	case *apiv1.ToMember_Outcome:
		for _, o := range x.Outcome.Outcomes {
			l.handleOutcome(o)
		}
	case *apiv1.ToMember_Gone:
		l.handleGone()
		l.closeStream()
		l.connect()
	case *apiv1.ToMember_DeclaredStopped:
		l.handleDeclared(x.DeclaredStopped)
	case *apiv1.ToMember_Redirect:
		l.closeStream()
		l.connect()
	case *apiv1.ToMember_Left:
		if x.Left.Draining {
			l.drained = true
		} else if l.leaving != nil {
			l.finishLeave(l.leaving.leaseError())
		}
	}
}

// tick enforces the kinds' limits, reconnects if necessary, sends keepalives, and resends
// unacknowledged reports.
func (l *memberLoop) tick() {
	l.checkStopWaits()
	for _, k := range l.kinds {
		l.passivate(k)
		l.releaseUnused(k)
		k.pool.CheckStall()
		l.reportStarts(k)
	}
	l.sendDeclarations()
	if l.stream == nil {
		l.connect()
		return
	}
	now, requestedAt := l.m.config.Now(), time.Duration(l.keepalives.Asked())
	switch {
	case !l.keepalives.Outstanding() && now >= requestedAt+l.ttl/4:
		nonce, _ := l.keepalives.Ask(lease.Instant(now)) // record the time before sending
		l.stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Keepalive{Keepalive: &apiv1.Keepalive{Nonce: nonce, Load: l.load.take()}}})
	case l.keepalives.Outstanding() && now >= requestedAt+l.ttl/2:
		// This server is probably unable to confirm its leadership. Another one may be the leader
		// now.
		l.onStreamDown(errors.New("keepalive timed out"))
		return
	}
	l.load.start(l.m)
	if l.reports.overdue(now) {
		l.reports.requeue()
	}
	if len(l.unverified) > 0 && l.stream.Due("acting", now) {
		l.sendOwnershipQuery(l.unverified[0])
		l.unverified = l.unverified[1:]
	}
}

// close ends the incarnation and the stream immediately.
func (l *memberLoop) close() {
	l.endLinger()
	if l.leaving != nil {
		l.leaving.finish(context.Cause(l.m.ctx))
	}
	l.closeStream()
	l.watch.Stop()
	clear(l.waiters) // they see that the member has stopped
	if l.incarnation != nil {
		l.endIncarnation(context.Cause(l.m.ctx))
	}
	l.publish()
}

// loadProbe calls [MemberConfig.Load] once for each keepalive, off the member's loop.
type loadProbe struct {
	started bool // a call has started since the last keepalive; only the loop uses it
	running atomic.Bool
	figure  atomic.Pointer[float64] // valid and not yet sent
}

// start begins the call for the next keepalive, unless it has begun or the previous one is running.
func (p *loadProbe) start(m *Member) {
	if m.config.Load == nil || p.started || !p.running.CompareAndSwap(false, true) {
		return
	}
	p.started = true
	m.tasks.Go(func() {
		defer p.running.Store(false)
		if figure, err := callLoad(m.config.Load); err != nil {
			m.client.conn.warnings.warn("member's load figure is ignored", "", "member", m.config.Name, "error", err)
		} else {
			p.figure.Store(&figure)
		}
	})
}

// take returns the figure for a keepalive, or nil if there is no new one.
func (p *loadProbe) take() *float64 {
	p.started = false
	return p.figure.Swap(nil)
}

func callLoad(load func() float64) (figure float64, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("MemberConfig.Load panicked: %v", v)
		}
	}()
	if figure = load(); figure >= 0 && figure <= placement.ReportedLoadMax { // false for NaN
		return figure, nil
	}
	return 0, fmt.Errorf("MemberConfig.Load returned %v: must be 0 to %g", figure, float64(placement.ReportedLoadMax))
}
