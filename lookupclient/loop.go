package lookupclient

import (
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// loop is the one goroutine that owns what a member is. Everything else tells it: the session, the functions of Kind, the
// clock.
type loop struct {
	m           *Member
	life        *life    // nil while the member has no incarnation
	session     *session // nil while it has no connection to the leader
	former      string   // the address of the server that the last one was with; empty before
	connecting  bool
	found       chan found // not buffered: a session is taken, or closed by who found it
	activations map[placement.Identity]*Activation
	ghosts      map[placement.Identity]*Activation        // given up, but a function of Kind still runs
	waiting     map[placement.Identity]*apiv1.Held        // orders that wait for such a function to return
	wanted      map[placement.Identity][]chan<- activated // who waits for an activation, see Member.Activate
	join        *apiv1.Retry                              // of a Join whose outcome may be unknown; nil before the first try
	backoff     *backoff.ExponentialBackOff
	connectAt   time.Duration // not before
	asking      lease.Asking  // of keepalives
	ttl         time.Duration
	reports     reports
	leaving     *leaving
	drained     bool // the cluster knows that the member takes nothing new
	held        int
	lost        int
	fenced      <-chan struct{} // ends with life
}

func newLoop(m *Member) *loop {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval, b.MaxInterval = 20*time.Millisecond, connectAgainMax/2
	return &loop{
		m: m, backoff: b, asking: lease.NewAsking(uint64(time.Now().UnixNano())), activations: map[placement.Identity]*Activation{}, ghosts: map[placement.Identity]*Activation{},
		waiting: map[placement.Identity]*apiv1.Held{}, wanted: map[placement.Identity][]chan<- activated{},
		reports: newReports(0), found: make(chan found),
	}
}

const (
	// loopTick is how often the loop looks at what nobody tells it.
	loopTick = 50 * time.Millisecond
	// connectAgainMax bounds the time between two searches for the leader; the backoff adds up to a half to what it is told.
	connectAgainMax = time.Second
	// reportAgain is when a report that was not answered is made again.
	reportAgain = 2 * time.Second
)

// alwaysReady is a closed channel.
var alwaysReady = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// run is the member's life.
func (l *loop) run() {
	defer close(l.m.done)
	defer l.m.tasks.Wait()
	ticker := time.NewTicker(loopTick)
	defer ticker.Stop()
	l.connect()
	for {
		l.publish()
		var inbox <-chan *apiv1.ToMember
		var down <-chan error
		if l.session != nil {
			inbox, down = l.session.inbox, l.session.down
		}
		var more <-chan struct{}
		if l.leaving != nil && l.leaving.more {
			more = alwaysReady
		}
		select {
		case <-more: // leaveStep continues below
		case f := <-l.m.events:
			f()
			l.rest()
		case msg := <-inbox:
			l.take(msg)
		case err := <-down:
			l.sessionDown(err)
		case <-l.fenced:
			l.lifeEnded()
		case <-ticker.C:
			l.tick()
		case x := <-l.found:
			l.connecting = false
			l.connected(x.session, x.err, x.life)
		case x := <-l.m.leave:
			l.beginLeave(x)
		case <-l.m.ctx.Done():
			l.close()
			return
		}
		if l.leaving != nil && l.leaveStep() {
			l.close()
			return
		}
		l.flush()
	}
}

// rest does what else has been posted by now.
func (l *loop) rest() {
	for range cap(l.m.events) {
		select {
		case f := <-l.m.events:
			f()
		default:
			return
		}
	}
}

// publish shows the state to others.
func (l *loop) publish() {
	l.m.mu.Lock()
	before := l.m.state.Held
	l.m.state, l.m.life = MemberState{Held: l.held, Lost: l.lost}, l.life
	s := &l.m.state
	if l.life != nil {
		s.Incarnation = l.life.incarnation
	}
	if l.session != nil {
		s.Server = l.session.server
	}
	l.m.mu.Unlock()
	if l.held != before && l.m.config.OnChange != nil {
		l.m.config.OnChange(l.held)
	}
}

// kept takes the answer to a keepalive in. None is no more time than there is: the member is blocked, is asked for what it
// holds, and ends when it has given that back, or with its lease.
func (l *loop) kept(asked, ttl time.Duration) {
	if ttl <= 0 {
		return
	}
	l.life.extend(asked, ttl)
	l.ttl = ttl
}

// sessionDown notes that the connection to the leader is gone.
func (l *loop) sessionDown(err error) {
	l.m.client.conn.config.Logger.Debug("member's session ended", "member", l.m.config.Name, "error", err)
	l.endSession()
	l.connect()
}

// endSession ends the session. Closing it waits for its goroutines, so it is done beside the loop.
func (l *loop) endSession() {
	if l.session != nil {
		l.m.tasks.Go(l.session.close)
		l.former, l.session = l.session.address, nil
	}
}

// lifeEnded drops everything that the incarnation held: it ran out of lease.
func (l *loop) lifeEnded() {
	l.fenced = nil
	if l.life == nil || l.m.ctx.Err() != nil {
		return
	}
	l.lost++
	l.m.client.conn.config.Logger.Warn("member lost its lease and stops everything", "member", l.m.config.Name, "incarnation", l.life.incarnation, "held", l.held)
	l.dropLife(ErrLeaseLost)
	l.endSession()
	l.connect()
}

// gone drops everything because the cluster says that the incarnation is over.
func (l *loop) gone() {
	if l.life == nil {
		return
	}
	if l.leaving == nil { // or it is what the member waits for
		l.lost++
	}
	l.dropLife(ErrLeaseLost)
}

// dropLife ends the incarnation. Functions of Kind that still run belong to it: until they return, their identities are
// not activated again in this process.
func (l *loop) dropLife(cause error) {
	l.life.cancel(cause)
	if x := l.leaving; x != nil {
		x.queue, x.unreleased = nil, append(x.unreleased, l.unreleased()...)
	}
	l.life, l.fenced, l.drained = nil, nil, false
	for id, a := range l.activations {
		a.endSpan(cause)
		if l.runs(a) {
			l.ghosts[id] = a
		}
	}
	clear(l.activations)
	l.m.ready.Clear()
	clear(l.waiting)
	for id := range l.wanted {
		l.tell(id, activated{err: cause})
	}
	l.reports = newReports(l.reports.nonce)
	l.held = 0
}

// take handles a message of the leader.
func (l *loop) take(msg *apiv1.ToMember) {
	switch x := msg.Message.(type) {
	case *apiv1.ToMember_Alive:
		l.m.client.conn.followed.take(x.Alive.Servers)
		if asked, ok := l.asking.Answered(x.Alive.Nonce); ok {
			l.kept(time.Duration(asked), x.Alive.Ttl.AsDuration())
		}
	case *apiv1.ToMember_Activate:
		for _, h := range x.Activate.Held {
			l.activate(h)
		}
	case *apiv1.ToMember_Stop:
		for _, h := range x.Stop.Held {
			l.stop(h)
		}
	case *apiv1.ToMember_Outcome:
		for _, o := range x.Outcome.Outcomes {
			l.outcome(o)
		}
	case *apiv1.ToMember_Gone:
		l.gone()
		l.endSession()
		l.connect()
	case *apiv1.ToMember_Redirect:
		l.endSession()
		l.connect()
	case *apiv1.ToMember_Left:
		if x.Left.Draining {
			l.drained = true
		} else if l.leaving != nil {
			l.finishLeave(l.leaving.leaseError())
		}
	}
}

// tick keeps the lease, finds a session, and reports what was not answered.
func (l *loop) tick() {
	if l.session == nil {
		l.connect()
		return
	}
	now, asked := l.m.config.Now(), time.Duration(l.asking.Asked())
	switch {
	case !l.asking.Outstanding() && now >= asked+l.ttl/4:
		nonce, _ := l.asking.Ask(lease.Instant(now)) // before it is sent
		l.session.send(&apiv1.FromMember{Message: &apiv1.FromMember_Keepalive{Keepalive: &apiv1.Keepalive{Nonce: nonce}}})
	case l.asking.Outstanding() && now >= asked+l.ttl/2:
		// No answer for so long: this server does not get its proof. Another may lead.
		l.sessionDown(errors.New("a keepalive was not answered"))
		return
	}
	if l.reports.overdue(now) {
		l.reportAll()
	}
	if s := l.session; len(s.acting) > 0 && s.due("acting", now) {
		l.ask(s.acting[0])
		s.acting = s.acting[1:]
	}
}

// close ends everything at once.
func (l *loop) close() {
	if l.leaving != nil {
		l.leaving.finish(context.Cause(l.m.ctx))
	}
	if l.life != nil {
		l.life.cancel(context.Cause(l.m.ctx))
	}
	l.endSession()
	l.life, l.held = nil, 0
	l.publish()
}
