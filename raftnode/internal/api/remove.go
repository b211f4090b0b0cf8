package api

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

const (
	removeWaitDefault = time.Second
	removeWaitMax     = 10 * time.Second
)

// Remove orders the owner to stop and release an identity, and waits briefly for that. Only the
// owner may end a settled placement (F5), so if it does not respond, its lease must expire first.
func (s *Server) Remove(ctx context.Context, req *apiv1.RemoveRequest) (*apiv1.RemoveResponse, error) {
	removal, command, err := newRemoval(req)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if err := s.checkKeptEpoch(ctx, t, removal.id, placement.Epoch(req.Epoch)); err != nil {
		return nil, err
	}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if err := removal.applied(&r); err != nil {
		return nil, err
	}
	return s.awaitRemoval(ctx, t, removal)
}

// removal is a Remove call in progress.
type removal struct {
	id   placement.Identity
	wait time.Duration
	// epoch is that of the evicted placement. Zero means that the removal was already in progress.
	epoch placement.Epoch
}

// newRemoval validates a request, and returns its command.
func newRemoval(req *apiv1.RemoveRequest) (r removal, command fsm.Command, err error) {
	if r.id, err = apimsg.IdentityOf(req.Kind, req.Key); err != nil {
		return r, command, err
	}
	if r.wait, err = waitOf(req.Wait); err != nil {
		return r, command, err
	}
	command, err = apimsg.RequestOf(req.Retry)
	command.Body = &fsm.Evict{Identity: r.id, Epoch: placement.Epoch(req.Epoch)}
	return r, command, err
}

// applied records the result of the command. It returns an error if there is nothing to wait for.
func (r *removal) applied(result *fsm.Result) error {
	r.epoch = result.Entry.Epoch
	if result.Verdict == placement.Unsettled {
		return nil
	}
	return apimsg.VerdictError(r.id, result)
}

// isDone reports whether the removal is complete, given the identity's current entry.
func (r *removal) isDone(e placement.Entry) bool {
	placedAgain := e.Phase != placement.Tombstone && e.Epoch != r.epoch
	return e.Phase == placement.Absent || placedAgain
}

// checkKeptEpoch returns EPOCH_MISMATCH if id is kept and is not placed under epoch. It stands in for
// the state machine, which below [fsm.OfferLevel] ends the keeping of an identity without an
// owner for any epoch.
func (s *Server) checkKeptEpoch(ctx context.Context, t serving.Leader, id placement.Identity, epoch placement.Epoch) error {
	if v := t.Group.View(); epoch == 0 || v.KeptCount() == 0 || v.Cluster.FeatureLevel >= fsm.OfferLevel {
		return nil
	}
	v, err := s.ReadView(ctx)
	if err != nil {
		return s.ReadError(ctx, err)
	}
	e, owner := v.Lookup(id)
	if _, kept := v.Kept(id); kept && e.Epoch != epoch {
		return apimsg.EpochMismatch(id, &fsm.Result{Entry: e, Owner: owner})
	}
	return nil
}

// waitOf validates the wait time of a request and applies the default.
func waitOf(d *durationpb.Duration) (time.Duration, error) {
	if d == nil {
		return removeWaitDefault, nil
	}
	wait := d.AsDuration()
	if wait < 0 || wait > removeWaitMax {
		return 0, apimsg.Invalid("invalid wait %v: must be 0 to %v", wait, removeWaitMax)
	}
	return wait, nil
}

// awaitRemoval waits until the evicted placement is no longer visible on any server.
func (s *Server) awaitRemoval(ctx context.Context, t serving.Leader, r removal) (*apiv1.RemoveResponse, error) {
	id := r.id
	timer := time.NewTimer(r.wait)
	defer timer.Stop()
	for {
		w := t.Driver.Watches.Watch(id)
		v := t.Group.View()
		e, owner := v.Lookup(id)
		if r.isDone(e) {
			t.Driver.Watches.Unwatch(w)
			return &apiv1.RemoveResponse{Done: true, Read: s.ReadInfo(ctx, v)}, nil
		}
		select {
		case <-w.C:
			t.Driver.Watches.Unwatch(w)
			continue
		case <-timer.C:
		case <-ctx.Done():
		case <-t.Driver.Tenure().Context().Done():
		}
		t.Driver.Watches.Unwatch(w)
		return &apiv1.RemoveResponse{
			Placement: apimsg.Placement(id, e, owner),
			WaitsFor:  removalWaitsFor(t, e, owner),
			Read:      s.ReadInfo(ctx, v),
		}, nil
	}
}

// describeBarrierWait describes what keeps the removal at the given index from completing.
func describeBarrierWait(h raftgroup.Hold, removed uint64) string {
	left := func(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
	switch {
	case h.Former > 0:
		return fmt.Sprintf("the read leases granted by previous leaders to expire, in %v", left(h.Former))
	case h.Server != "" && h.Index < removed:
		return fmt.Sprintf("%s to see the removal at index %d, or its read lease to expire, in %v", h.Server, removed, left(h.Left))
	}
	return fmt.Sprintf("all servers to see the removal at index %d", removed)
}

// removalWaitsFor describes what the removal of a placement is waiting for.
func removalWaitsFor(t serving.Leader, e placement.Entry, owner *placement.Member) string {
	switch {
	case owner == nil:
		return describeBarrierWait(t.Driver.Tenure().Hold(t.Group.View()), e.Removed)
	case t.Driver.Attached(e.Owner):
		return fmt.Sprintf("%s to stop it and to release it", owner.ID)
	}
	return fmt.Sprintf("%s, which does not respond: its lease expires in at most %v",
		owner.ID, t.Driver.LeaseLeft(e.Owner).Round(100*time.Millisecond))
}
