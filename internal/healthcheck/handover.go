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

// handover decides which identities a sick member releases. It lasts until the member is healthy.
//
// It releases only the kinds that the survey allows. But a peer may have no check, or pass it and still
// be unable to load. So the member releases one identity, the canary, and keeps the rest until another
// member has started that.
type handover struct {
	member        Member
	survey        *survey
	awaitFailures func(ctx context.Context, n int64) bool
	replaced      atomic.Bool // other members are taking more than the canary
	rejected      sync.Map    // for each kind, the last Placement that was not admitted

	cancel  context.CancelFunc
	running sync.WaitGroup
	// canaries has an entry for each kind whose handover has begun. The goroutine of resume owns it.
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

func newHandover(member Member, survey *survey, awaitFailures func(context.Context, int64) bool) *handover {
	return &handover{member: member, survey: survey, awaitFailures: awaitFailures, canaries: map[string]*canary{}}
}

func (h *handover) recordRejected(p Placement) { h.rejected.Store(p.Identity.Kind, p) }

func (h *handover) takeRejected(kind string) (Placement, bool) {
	value, _ := h.rejected.LoadAndDelete(kind)
	p, ok := value.(Placement)
	return p, ok
}

// resume runs the handover in the background until pause is called.
func (h *handover) resume(ctx context.Context) {
	ctx, h.cancel = context.WithCancel(ctx)
	h.running.Go(func() {
		for ctx.Err() == nil {
			h.discardOldCanaries()
			if !h.survey.rejectsAnyKind() {
				ctxtime.Sleep(ctx, roundIntervalMin)
				continue
			}
			h.moveKinds(ctx)
			ctxtime.Sleep(ctx, retryInterval)
		}
	})
}

func (h *handover) pause() {
	h.cancel()
	h.running.Wait()
}

// hasSuccessor reports whether another member has started a canary. Other goroutines may call it only
// during a pause.
func (h *handover) hasSuccessor() bool {
	for _, c := range h.canaries {
		if c.started {
			return true
		}
	}
	return false
}

// discardOldCanaries starts over with each kind that has been without a healthy peer. Sick members have
// admitted its identities meanwhile, so its canary shows nothing.
func (h *handover) discardOldCanaries() {
	latest := h.survey.latest.Load()
	for kind, c := range h.canaries {
		if !latest.hasHealthyPeer(kind) || latest.healthySince[kind].After(c.releasedAt) {
			delete(h.canaries, kind)
			h.takeRejected(kind)
		}
	}
	if !h.hasSuccessor() {
		h.replaced.Store(false)
	}
}

// moveKinds makes one pass over the member's kinds.
func (h *handover) moveKinds(ctx context.Context) {
	kinds, err := h.member.SharedKinds(ctx)
	if err != nil {
		return // without the servers, no other member could get an identity
	}
	slices.SortFunc(kinds, compareAsEvidence)
	for _, kind := range kinds {
		isFirst := len(h.canaries) == 0
		hasBegun := h.canaries[kind.Name] != nil
		switch {
		case ctx.Err() != nil:
			return
		case !h.survey.mayRelease(kind.Name):
		case kind.Confirms && (isFirst || hasBegun || h.replaced.Load()):
			h.moveKind(ctx, kind)
		case h.replaced.Load():
			h.releaseInWaves(ctx, kind)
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
func (h *handover) moveKind(ctx context.Context, kind Kind) {
	if h.canaries[kind.Name] == nil && !h.releaseCanary(&kind) {
		return
	}
	if !h.verify(ctx, h.canaries[kind.Name]) {
		return
	}
	if !h.replaced.Swap(true) {
		h.member.Logger().Warn("another process has taken an identity, so this one releases the rest", "member", h.member.Name())
	}
	began := time.Now()
	if stranded := h.releaseInWaves(ctx, kind); stranded != nil {
		h.canaries[kind.Name] = &canary{Placement: *stranded, releasedAt: began}
		h.takeRejected(kind.Name) // it may have started before the others failed
		h.replaced.Store(h.hasSuccessor())
	}
}

// releaseCanary releases the identity that requests will miss the least, and removes it from kind.
// Without any, an identity that was not admitted is the canary. It returns false if there is neither.
func (h *handover) releaseCanary(kind *Kind) bool {
	p, found := h.takeRejected(kind.Name)
	if last := len(kind.Activations) - 1; last >= 0 {
		a := kind.Activations[last]
		kind.Activations = kind.Activations[:last]
		a.Release()
		p, found = a.Placement(), true
	}
	if found {
		h.canaries[kind.Name] = &canary{Placement: p, releasedAt: time.Now()}
	}
	return found
}

// verify reports whether another member has started the canary. If that has failed before, a shared fault
// may be ending, which some member is the first to notice. This one must then stay sick for a while.
func (h *handover) verify(ctx context.Context, c *canary) bool {
	if c.verified {
		return true
	}
	err := h.member.AwaitSuccessor(ctx, c.Placement)
	if ctx.Err() != nil {
		return false
	}
	c.started = err == nil
	if err != nil {
		h.onCanaryFailed(ctx, c, err)
		return false
	}
	c.verified = !c.failed || h.awaitFailures(ctx, lagChecks)
	return c.verified
}

// onCanaryFailed replaces a canary that fails for a reason of its own, such as a corrupt value. That is
// the case if another member has started an identity which this one has rejected since.
func (h *handover) onCanaryFailed(ctx context.Context, c *canary, err error) {
	if !c.failed {
		h.member.Logger().Warn("no other process has taken an identity, so this one keeps the rest",
			"member", h.member.Name(), "identity", c.Identity.String(), "error", err)
	}
	c.failed = true
	p, found := h.takeRejected(c.Identity.Kind)
	if found && p.Identity != c.Identity && h.member.AwaitSuccessor(ctx, p) == nil {
		c.Placement = p
	}
}
