package healthcheck

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// retryInterval is the time between two passes over the member's kinds.
	retryInterval = 2 * time.Second
	// lagChecks is how many checks a member may recover later than the others from a shared fault,
	// for example because its check still has a connection to the previous database server.
	lagChecks = 6
)

// evacuation decides which identities a sick member releases. It lasts until the member is healthy.
//
// It releases only the kinds that the survey allows. But a peer may have no check, or pass it and still
// be unable to load. So the member releases one identity, the canary, and keeps the rest until another
// member has started that.
type evacuation struct {
	member        Member
	survey        *survey
	awaitFailures func(ctx context.Context, n int64) bool
	replaced      atomic.Bool // other members are taking more than the canary
	rejected      sync.Map    // for each kind, the last Placement that was not admitted

	cancel  context.CancelFunc
	running sync.WaitGroup
	// canaries has an entry for each kind whose evacuation has begun. The goroutine of resume owns it.
	canaries map[string]*canary
}

// canary is a released identity that shows whether other members can run its kind.
type canary struct {
	Placement
	releasedAt time.Time
	failed     bool // at least one attempt to start it has failed
	started    bool // another member has started it
	verified   bool // the rest of its kind may follow
}

func newEvacuation(member Member, survey *survey, awaitFailures func(context.Context, int64) bool) *evacuation {
	return &evacuation{member: member, survey: survey, awaitFailures: awaitFailures, canaries: map[string]*canary{}}
}

func (e *evacuation) recordRejected(p Placement) { e.rejected.Store(p.Identity.Kind, p) }

func (e *evacuation) takeRejected(kind string) (Placement, bool) {
	value, _ := e.rejected.LoadAndDelete(kind)
	p, ok := value.(Placement)
	return p, ok
}

// resume runs the evacuation in the background until pause is called.
func (e *evacuation) resume(ctx context.Context) {
	ctx, e.cancel = context.WithCancel(ctx)
	e.running.Go(func() {
		for ctx.Err() == nil {
			e.discardOldCanaries()
			if !e.survey.rejectsAnyKind() {
				ctxtime.Sleep(ctx, roundIntervalMin)
				continue
			}
			e.moveKinds(ctx)
			ctxtime.Sleep(ctx, retryInterval)
		}
	})
}

func (e *evacuation) pause() {
	e.cancel()
	e.running.Wait()
}

// hasSuccessor reports whether another member has started a canary. Other goroutines may call it only
// during a pause.
func (e *evacuation) hasSuccessor() bool {
	for _, c := range e.canaries {
		if c.started {
			return true
		}
	}
	return false
}

// discardOldCanaries starts over with each kind that has been without a healthy peer. Sick members have
// admitted its identities meanwhile, so its canary shows nothing.
func (e *evacuation) discardOldCanaries() {
	latest := e.survey.latest.Load()
	for kind, c := range e.canaries {
		if !latest.hasHealthyPeer(kind) || latest.healthySince[kind].After(c.releasedAt) {
			delete(e.canaries, kind)
			e.takeRejected(kind)
		}
	}
	if !e.hasSuccessor() {
		e.replaced.Store(false)
	}
}

// moveKinds makes one pass over the member's kinds.
func (e *evacuation) moveKinds(ctx context.Context) {
	kinds, err := e.member.SharedKinds(ctx)
	if err != nil {
		return // without the servers, no other member could get an identity
	}
	slices.SortFunc(kinds, compareAsEvidence)
	for _, kind := range kinds {
		isFirst := len(e.canaries) == 0
		hasBegun := e.canaries[kind.Name] != nil
		switch {
		case ctx.Err() != nil:
			return
		case !e.survey.mayRelease(kind.Name):
		case kind.Confirms && (isFirst || hasBegun || e.replaced.Load()):
			e.moveKind(ctx, kind)
		case e.replaced.Load():
			e.releaseInWaves(ctx, kind)
		}
	}
}

// compareAsEvidence sorts first the kind whose canary says the most. A kind that loads nothing starts
// even without the database.
func compareAsEvidence(a, b Kind) int {
	rank := func(k Kind) int {
		if k.Loads && len(k.Activations) > 0 {
			return 0
		}
		return 1
	}
	return cmp.Or(rank(a)-rank(b), len(b.Activations)-len(a.Activations), cmp.Compare(a.Name, b.Name))
}

// moveKind releases a kind's canary, and the rest of the kind if the canary allows that.
func (e *evacuation) moveKind(ctx context.Context, kind Kind) {
	if e.canaries[kind.Name] == nil && !e.releaseCanary(&kind) {
		return
	}
	if !e.verify(ctx, e.canaries[kind.Name]) {
		return
	}
	if !e.replaced.Swap(true) {
		e.member.Logger().Warn("another process has taken an identity, so this one releases the rest", "member", e.member.Name())
	}
	began := time.Now()
	if stranded := e.releaseInWaves(ctx, kind); stranded != nil {
		e.canaries[kind.Name] = &canary{Placement: *stranded, releasedAt: began}
		e.takeRejected(kind.Name) // it may have started before the others failed
		e.replaced.Store(e.hasSuccessor())
	}
}

// releaseCanary releases the identity that requests will miss the least, and removes it from kind.
// Without any, an identity that was not admitted is the canary. It returns false if there is neither.
func (e *evacuation) releaseCanary(kind *Kind) bool {
	p, found := e.takeRejected(kind.Name)
	if last := len(kind.Activations) - 1; last >= 0 {
		a := kind.Activations[last]
		kind.Activations = kind.Activations[:last]
		a.Release()
		p, found = a.Placement(), true
	}
	if found {
		e.canaries[kind.Name] = &canary{Placement: p, releasedAt: time.Now()}
	}
	return found
}

// verify reports whether another member has started the canary. If that has failed before, a shared fault
// may be ending, which some member is the first to notice. This one must then stay sick for a while.
func (e *evacuation) verify(ctx context.Context, c *canary) bool {
	if c.verified {
		return true
	}
	err := e.member.AwaitSuccessor(ctx, c.Placement)
	if ctx.Err() != nil {
		return false
	}
	c.started = err == nil
	if err != nil {
		e.onCanaryFailed(ctx, c, err)
		return false
	}
	c.verified = !c.failed || e.awaitFailures(ctx, lagChecks)
	return c.verified
}

// onCanaryFailed replaces a canary that fails for a reason of its own, such as a corrupt value. That is
// the case if another member has started an identity which this one has rejected since.
func (e *evacuation) onCanaryFailed(ctx context.Context, c *canary, err error) {
	if !c.failed {
		e.member.Logger().Warn("no other process has taken an identity, so this one keeps the rest",
			"member", e.member.Name(), "identity", c.Identity.String(), "error", err)
	}
	c.failed = true
	p, found := e.takeRejected(c.Identity.Kind)
	if found && p.Identity != c.Identity && e.member.AwaitSuccessor(ctx, p) == nil {
		c.Placement = p
	}
}
