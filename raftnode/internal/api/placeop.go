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

// placeState is what an attempt knows from the result of its latest Place command.
//
// The state machine records a result under the request ID if the command created a placement, or if
// it is a retry. It also records Already for a command that keeps the identity. A later
// command with the same ID changes nothing and replays that result.
//
//	verdict     not recorded     recorded now        replayed
//	Done        -                creator             replayedCreator
//	Already     finder           recordedFinder      replayedFinder
//	Unsettled   awaitingRemoval  recordedRemoval     recordedRemoval
//
// A replayed placement may have been settled and removed since. If the attempt sees that it is still
// pending, replayedCreator becomes creator and replayedFinder becomes recordedFinder.
type placeState uint8

const (
	unproposed placeState = iota
	creator               // the request created the placement
	finder                // another request created it
	recordedFinder
	replayedCreator
	replayedFinder
	awaitingRemoval // a removal of the identity was not complete
	recordedRemoval
)

// isCreator reports whether the request created the placement.
func (s placeState) isCreator() bool { return s == creator || s == replayedCreator }

// isReplayed reports whether the placement may have been settled and removed unobserved.
func (s placeState) isReplayed() bool { return s == replayedCreator || s == replayedFinder }

// awaitsRemoval reports whether the command neither created nor found a placement.
func (s placeState) awaitsRemoval() bool { return s == awaitingRemoval || s == recordedRemoval }

// isRecorded reports whether the request ID is used up.
func (s placeState) isRecorded() bool {
	return s != unproposed && s != finder && s != awaitingRemoval
}

// stateAfter returns the state for a result whose verdict is Done, Already or Unsettled.
func stateAfter(r *fsm.Result, retry bool) placeState {
	switch {
	case r.Verdict == placement.Done && r.Remembered:
		return replayedCreator
	case r.Verdict == placement.Done:
		return creator
	case r.Verdict == placement.Already && r.Remembered:
		return replayedFinder
	case r.Verdict == placement.Already && retry:
		return recordedFinder
	case r.Verdict == placement.Already:
		return finder
	case r.Remembered || retry:
		return recordedRemoval
	}
	return awaitingRemoval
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

// placeOp is one attempt to give an identity a settled owner.
type placeOp struct {
	serving.Leader
	server  *Server
	id      placement.Identity
	near    placement.Near  // where the request comes from
	keep    keepState       // whether the identity is to be kept, or is
	command fsm.Command     // the next Place command
	state   placeState      // what the latest result has shown
	epoch   placement.Epoch // of the placement that the request created or found
	// createdEpoch is that of a placement that the caller created with an earlier request, or zero.
	createdEpoch placement.Epoch
	// applied is set once any command of the request has changed the state. From then on no error
	// may say that nothing was changed.
	applied bool
	// invalid is the error of a request that must not be proposed.
	invalid error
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
	p.applied = p.applied || r.Verdict == placement.Done || (p.keep == keepRequested && r.Verdict == placement.Already)
	if !r.Remembered && p.command.Since != 0 {
		// No result was recorded before this index, and the next command may come much later.
		p.command.Since = r.Index + 1
	}
	switch r.Verdict {
	case placement.Done, placement.Already:
		p.state, p.epoch = stateAfter(&r, p.command.Again || p.keep == keepRequested), r.Entry.Epoch
		if p.keep == keepRequested {
			// Further commands of this request must not undo a removal.
			p.keep, p.command.Body = keepRecorded, &fsm.Place{Identity: p.id, IfKept: true}
		}
		return nil
	case placement.Unsettled:
		p.state = stateAfter(&r, p.command.Again)
		return nil
	case placement.NoEligibleMember:
		return apimsg.NoEligible(p.Group.View(), p.id, p.Driver.Failures(p.id))
	case placement.Blocked:
		return apimsg.IdentityBlocked(p.Group.View(), p.id)
	case placement.TooFewMembers:
		return p.tooFewMembers()
	case placement.LimitReached:
		return tooManyKept(p.id)
	case placement.NotPlaced:
		if p.keep == keepRecorded {
			return apimsg.Errorf(apiv1.ReasonEpochMismatch, apimsg.IdentityData(p.id),
				"the request made %v kept, and it has been removed since", p.id)
		}
	}
	return apimsg.VerdictError(p.id, &r)
}

// failed returns the call's error if a proposal or a wait fails. It says that nothing was changed
// only if neither this attempt nor an earlier one can have changed anything.
func (p *placeOp) failed(err error) error {
	if p.applied || p.command.Again {
		return apimsg.PartialFailureError(apimsg.OutcomeError(err))
	}
	return apimsg.OutcomeError(err)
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
	if e.Epoch != p.epoch && e.Epoch != 0 && p.epoch != 0 && history.ReplacedCandidate(p.id, p.epoch, e.Epoch, index) {
		p.epoch = e.Epoch // a candidate failed, and the placement went to the next one
	}
	own := e.Epoch == p.epoch
	switch e.Phase {
	case placement.Settled:
		// In both cases an earlier attempt may have continued under the next request ID, or may be
		// about to. Proposing under that ID too finds its result, or keeps it from placing the
		// identity again after a later removal.
		if p.state == recordedRemoval ||
			(!own && p.command.Again && p.state.isCreator() && !history.WasSettled(p.id, p.epoch, index)) {
			return stepPropose
		}
		if p.keep == keepRequested {
			return stepPropose // another request placed it, so it is not kept yet
		}
		return stepRespond
	case placement.Absent:
		// Another client may have seen the placement and removed it. It must not come back.
		if p.state.isReplayed() || (p.state.isCreator() && history.WasSettled(p.id, p.epoch, index)) {
			return stepFenced
		}
		return stepPropose
	case placement.Pending:
		if own && p.state == replayedCreator {
			p.state = creator
		} else if own && p.state == replayedFinder {
			p.state = recordedFinder
		}
	}
	return stepWait
}

// created reports whether the request created the placement e.
func (p *placeOp) created(e placement.Entry) bool { return p.state.isCreator() && e.Epoch == p.epoch }

// renew prepares the command to be proposed again. The command still needs a request ID, or a
// delayed attempt could place the identity after a later removal. If the ID is used up, every
// attempt of the request continues with the same next ID, and so finds what the others did.
func (p *placeOp) renew() {
	p.command.Prefer = 0 // the members' queues have changed since admission
	if p.state.isRecorded() {
		p.command.Request = p.command.Request.Next()
	}
}

// observation is an identity's entry in a view, and the step that follows from it.
type observation struct {
	view  *snapshot.View
	entry placement.Entry
	owner *placement.Member
	step  placeStep
}

func (p *placeOp) observe(v *snapshot.View) observation {
	e, owner := v.Lookup(p.id)
	step := p.next(e, v.Index, p.Group.Events())
	ended := e.Epoch != p.epoch && e.Phase != placement.Settled
	if ended && p.Driver.Unknown.Since(p.id, p.epoch) {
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
	if o.entry.Phase == placement.Absent && !p.state.awaitsRemoval() {
		if failures := p.Driver.Failures(p.id); len(failures) > 0 {
			return apimsg.NoEligible(o.view, p.id, failures)
		}
	}
	p.renew()
	return p.propose(ctx)
}
