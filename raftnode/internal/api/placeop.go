package api

import (
	"context"
	"errors"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/snapshot"
)

// This file takes one Place request from its first command to its response.
//
// Usually that is short: the leader proposes a Place command, the chosen member confirms, and the
// caller gets the owner. placerun.go has that path. But the identity can change before the leader
// responds. Its member can fail, or another client can place it or remove it. And a client that gets no
// response retries with the same request ID, so several attempts of one request can run concurrently,
// even on different leaders. Whatever happens, a request keeps three promises:
//
//  1. It does not undo a removal. If the request has placed cart/42, and another client has seen that
//     and removed it, no attempt places it again, however late that attempt runs.
//  2. It reports "created" only for a placement of its own, and a retry reports that too.
//  3. Its error says that nothing was changed only if that is true of all its attempts.
//
// Attempts share nothing but the log, where the state machine records results by request ID. So an
// attempt remembers what its last result has shown (placestate.go), looks at the identity, takes the
// step that follows from the two, and looks again. [placeOp.settle] is that loop.

// placeOp is one attempt to give an identity a settled owner.
type placeOp struct {
	serving.Leader
	server  *Server
	id      placement.Identity
	near    placement.Near        // where the request comes from
	on      placement.Incarnation // the only possible owner, or zero
	keep    keepState             // whether the identity is to become always-on, or has
	command fsm.Command           // the next Place command
	state   placeState            // what the latest result has shown
	epoch   placement.Epoch       // of the placement that the request created or found
	// createdEpoch is that of a placement that the caller created with an earlier request, or zero.
	createdEpoch placement.Epoch
	// applied is set once any command of the request has changed the state. From then on no error
	// may say that nothing was changed.
	applied bool
	// invalid is the error of a request that must not be proposed.
	invalid error
}

// placeStep is what an attempt does after it has observed the identity.
type placeStep uint8

const (
	stepRespond placeStep = iota // the identity is settled
	stepWait                     // until the identity changes
	stepPropose                  // another Place command
	stepFenced                   // fail: the placement was settled and has been removed
	stepUnknown                  // fail: the chosen member does not know the identity
)

// observation is an identity's entry in a view, and the step that follows from it.
type observation struct {
	view  *snapshot.View
	entry placement.Entry
	owner *placement.Member
	step  placeStep
}

// settle takes steps until the identity is settled.
func (p *placeOp) settle(ctx context.Context) (observation, error) {
	for {
		o := p.observe(p.Group.View())
		var err error
		switch o.step {
		case stepRespond:
			return o, nil
		case stepWait:
			err = p.awaitChange(ctx, &o)
		case stepPropose:
			err = p.proposeAgain(ctx, &o)
		case stepUnknown:
			err = apimsg.Errorf(apiv1.ReasonNoSuchIdentity, apimsg.IdentityData(p.id), "the application does not know %v", p.id)
		case stepFenced:
			err = apimsg.Errorf(apiv1.ReasonEpochMismatch, apimsg.IdentityData(p.id),
				"the request placed %v under epoch %d, and that placement has ended since", p.id, p.epoch)
		}
		if err != nil {
			return o, err
		}
	}
}

// observe reads the identity from v, and chooses the next step.
func (p *placeOp) observe(v *snapshot.View) observation {
	e, owner := v.Lookup(p.id)
	step := p.next(e, v.Index, p.Group.Events())
	hasEnded := e.Epoch != p.epoch && e.Phase != placement.Settled
	if hasEnded && p.Driver.Unknown.Since(p.id, p.epoch) {
		step = stepUnknown
	}
	if step == stepRespond && p.isFromBackup(v, e) {
		step = stepWait
	}
	return observation{v, e, owner, step}
}

// isFromBackup reports whether a restore has brought back e. Nothing runs for such a placement, and
// it ends when its owner expires. A cluster also starts a generation when it has exhausted one, but
// then the owner is connected.
func (p *placeOp) isFromBackup(v *snapshot.View, e placement.Entry) bool {
	return e.Epoch.Generation() < v.Cluster.Generation && !p.Driver.Attached(e.Owner)
}

// placementHistory answers questions about an identity's recent placements, up to a log index.
type placementHistory interface {
	// ReplacedCandidate reports whether the placement with epoch to replaced a candidate with epoch from.
	ReplacedCandidate(id placement.Identity, from, to placement.Epoch, index uint64) bool
	// WasSettled reports whether the placement with the epoch was ever settled.
	WasSettled(id placement.Identity, epoch placement.Epoch, index uint64) bool
}

// next returns the step to take if the identity has entry e at a log index.
func (p *placeOp) next(e placement.Entry, index uint64, history placementHistory) placeStep {
	p.followCandidate(e, index, history)
	switch e.Phase {
	case placement.Settled:
		if p.mayContinueUnderNextID(e, index, history) {
			// Proposing under that ID too finds the other attempt's result (promise 2), or uses up the
			// ID, so that the other attempt cannot place the identity after a later removal (promise 1).
			return stepPropose
		}
		if p.keep == keepRequested {
			return stepPropose // another request placed it, so it is not always-on yet
		}
		return stepRespond
	case placement.Absent:
		if p.mayHaveBeenRemoved(index, history) {
			return stepFenced // promise 1
		}
		return stepPropose
	case placement.Pending:
		if e.Epoch == p.epoch {
			p.state = p.state.seenPending()
		}
	}
	return stepWait
}

// followCandidate adopts the epoch of e if the request's placement has gone to the next candidate
// member, because the previous one failed. It is still the same placement to the caller.
func (p *placeOp) followCandidate(e placement.Entry, index uint64, history placementHistory) {
	hasOtherEpoch := e.Epoch != p.epoch && e.Epoch != 0 && p.epoch != 0
	if hasOtherEpoch && history.ReplacedCandidate(p.id, p.epoch, e.Epoch, index) {
		p.epoch = e.Epoch
	}
}

// mayContinueUnderNextID reports whether another attempt of the request may have proposed again under
// the next request ID, or may be about to. The identity is settled as e. An attempt does that if the
// result under the present ID has led to no owner, which happens in two ways.
func (p *placeOp) mayContinueUnderNextID(e placement.Entry, index uint64, history placementHistory) bool {
	// A removal was in the way, and every attempt gets that result.
	if p.state == recordedRemoval {
		return true
	}
	// Or the request created a placement that ended before it was settled, so e is a later one. Only a
	// retry can have an earlier attempt that has seen that.
	isRetryOfCreator := p.command.Again && p.state.isCreator()
	return isRetryOfCreator && e.Epoch != p.epoch && !history.WasSettled(p.id, p.epoch, index)
}

// mayHaveBeenRemoved reports whether another client may have seen the request's placement and removed
// it. The identity is absent. If the placement was never settled, it has failed instead.
func (p *placeOp) mayHaveBeenRemoved(index uint64, history placementHistory) bool {
	if p.state.isReplayed() {
		return true // this attempt did not see how it ended
	}
	return p.state.isCreator() && history.WasSettled(p.id, p.epoch, index)
}

// created reports whether the request created the placement e.
func (p *placeOp) created(e placement.Entry) bool { return p.state.isCreator() && e.Epoch == p.epoch }

// awaitChange waits until the identity may differ from o.
func (p *placeOp) awaitChange(ctx context.Context, o *observation) error {
	w := p.Driver.Watches.Watch(p.id)
	defer p.Driver.Watches.Unwatch(w)
	if e, _ := p.Group.View().Lookup(p.id); e != o.entry {
		return nil // it changed before the watch began
	}
	select {
	case <-w.C:
		return nil
	case <-p.Driver.Tenure().Context().Done():
		return p.failed(raftgroup.ErrNotLeader)
	case <-ctx.Done():
	}
	if err := context.Cause(ctx); !errors.Is(err, context.DeadlineExceeded) {
		return p.failed(err)
	}
	return p.timeoutError(o)
}

// timeoutError returns the error that says what the identity was waiting for at the deadline.
func (p *placeOp) timeoutError(o *observation) error {
	if o.entry.Phase == placement.Settled && p.isFromBackup(o.view, o.entry) {
		return apimsg.Errorf(apiv1.ReasonUnsettled, apimsg.IdentityData(p.id),
			"the owner of %v is from before the restore; retry when its lease has expired", p.id)
	}
	if o.entry.Phase == placement.Pending && !p.Driver.Attached(o.entry.Owner) {
		return p.server.pendingError(o.view, p.id, o.entry, o.owner, "; it is not connected to the leader")
	}
	return p.server.requireSettled(o.view, p.id, o.entry, o.owner)
}

// proposeAgain proposes the command again, unless every candidate has just failed.
func (p *placeOp) proposeAgain(ctx context.Context, o *observation) error {
	if err := p.checkSuspect(); err != nil {
		return err
	}
	placementHasEnded := o.entry.Phase == placement.Absent && !p.state.awaitsRemoval()
	if placementHasEnded {
		if failures := p.Driver.Failures(p.id); len(failures) > 0 {
			return apimsg.NoEligible(o.view, p.id, failures)
		}
	}
	p.renew()
	return p.propose(ctx)
}

// renew prepares the command to be proposed again. The command still needs a request ID, or a
// delayed attempt could place the identity after a later removal. If the ID is used up, every
// attempt of the request continues with the same next ID, and so finds what the others did.
func (p *placeOp) renew() {
	p.command.Prefer = 0 // the members' queues have changed since admission
	if p.state.isRecorded() {
		p.command.Request = p.command.Request.Next()
	}
}

// checkProposal returns an error if only the leader knows that the command must not be proposed.
func (p *placeOp) checkProposal() error {
	if err := p.checkSuspect(); err != nil {
		return err
	}
	return p.checkOutage()
}

// propose proposes a further command of the request, and handles its result.
func (p *placeOp) propose(ctx context.Context) error {
	if err := p.checkProposal(); err != nil {
		return err
	}
	done := make(chan raftgroup.Outcome, 1)
	p.Driver.Offers.Place(ctx, []fsm.Command{p.command}, func(results []offer.Result) { done <- results[0].Outcome })
	o := <-done
	return p.handleResult(o.Result, o.Err)
}

// handleResult moves to the state for the command's result, or returns the call's error.
func (p *placeOp) handleResult(r fsm.Result, err error) error {
	if err != nil {
		return p.failed(err)
	}
	// To make an identity always-on changes the state even if the identity is already placed.
	madeAlwaysOn := p.keep == keepRequested && r.Verdict == placement.Already
	if r.Verdict == placement.Done || madeAlwaysOn {
		p.applied = true
	}
	if !r.Remembered && p.command.Since != 0 {
		// No result was recorded before this index, and the next command may come much later.
		p.command.Since = r.Index + 1
	}
	switch r.Verdict {
	case placement.Done, placement.Already:
		p.state = stateAfter(&r, p.command.Again || madeAlwaysOn)
		p.epoch = r.Entry.Epoch
		if p.keep == keepRequested {
			// Further commands place the identity only while it is still always-on (promise 1).
			p.keep = keepRecorded
			p.command.Body = &fsm.Place{Identity: p.id, IfKept: true}
		}
		return nil
	case placement.Unsettled:
		p.state = stateAfter(&r, p.command.Again)
		return nil
	}
	return p.rejection(&r)
}

// rejection returns the call's error for a result that rejects the command.
func (p *placeOp) rejection(r *fsm.Result) error {
	switch r.Verdict {
	case placement.NoEligibleMember:
		return apimsg.NoEligible(p.Group.View(), p.id, p.Driver.Failures(p.id))
	case placement.Blocked:
		return apimsg.IdentityBlocked(p.Group.View(), p.id)
	case placement.TooFewMembers:
		return p.tooFewMembers()
	case placement.Denied, placement.NotEligible:
		return p.pinError(r.Verdict)
	case placement.LimitReached:
		return tooManyKept(p.id)
	case placement.NotPlaced:
		if p.keep == keepRecorded {
			return apimsg.Errorf(apiv1.ReasonEpochMismatch, apimsg.IdentityData(p.id),
				"the request made %v always-on, and it has been removed since", p.id)
		}
	}
	return apimsg.VerdictError(p.id, r)
}

// failed returns the call's error if a proposal or a wait fails. It says that nothing was changed
// only if neither this attempt nor an earlier one can have changed anything (promise 3).
func (p *placeOp) failed(err error) error {
	if p.applied || p.command.Again {
		return apimsg.PartialFailureError(apimsg.OutcomeError(err))
	}
	return apimsg.OutcomeError(err)
}
