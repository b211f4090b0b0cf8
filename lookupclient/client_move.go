package lookupclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// MoveRequest holds the arguments of [Client.Move].
type MoveRequest struct {
	Identity placement.Identity
	// To is the name of the new owner.
	To placement.MemberID
	// Epoch, if not zero, restricts the move to the placement with this epoch.
	Epoch placement.Epoch
	// OnWaiting, if not nil, is called periodically with a description of what Move is waiting for.
	OnWaiting func(what string)
}

// Move transfers an identity to another member. The current owner stops and releases it, and the
// target then gets it under a new epoch. Move waits until the new placement is settled, or ctx is
// done. Check the returned placement: it names a different owner if the target was no longer
// eligible, or if another caller moved the identity again.
//
// If the target's incarnation ends or the identity is removed during the move, Move returns
// [ErrFenced], and the identity has no owner until the next Place. If ctx is done after the move
// has started, the error wraps the context's cause, and the move continues in the cluster: the next
// Place finds the identity on the target.
//
// A move waits for the handlers of the identity, so they must not wait for Move.
//
// Move also returns [ErrNotPlaced], [ErrMemberUnknown], [ErrNoMember], [ErrBlocked],
// [ErrUnavailable], [ErrOutcomeUnknown] or [ErrInvalid].
func (c *Client) Move(ctx context.Context, r MoveRequest) (Placement, error) {
	defer c.Forget(r.Identity, 0) // the invalidation from the watch may arrive later
	waitsFor := ""
	// All calls share one request ID, so that a later call does not undo another caller's move.
	request, known := ulid.Make().String(), c.conn.freshIndex(ctx, time.Now())
	for first := true; ; first = false {
		call, cancel := c.pollContext(ctx)
		resp, err := c.api.Move(call, &apiv1.MoveRequest{
			Kind: r.Identity.Kind, Key: r.Identity.Key, To: string(r.To), Epoch: uint64(r.Epoch), Wait: durationpb.New(pollWait(ctx)),
			Retry: &apiv1.Retry{RequestId: request, KnownIndex: known, Again: !first},
		})
		cancel()
		if err != nil && waitsFor != "" && ctx.Err() != nil {
			return Placement{}, fmt.Errorf("move of %v is still in progress, waiting for %s: %w", r.Identity, waitsFor, context.Cause(ctx))
		}
		if !first && errors.Is(err, ErrFenced) {
			if p, found := c.lookupRemote(ctx, r.Identity, nil); found == nil {
				return p, nil // it got a new owner between two calls
			}
		}
		if err != nil {
			return Placement{}, markOutcomeUnknown(err, fmt.Sprintf("move of %v", r.Identity), waitsFor)
		}
		if resp.Done {
			return placementOf(resp.Placement, resp.Read), nil
		}
		waitsFor = resp.WaitsFor
		if r.OnWaiting != nil {
			r.OnWaiting(waitsFor)
		}
		if ctx.Err() != nil {
			return Placement{}, fmt.Errorf("move of %v is still in progress, waiting for %s: %w", r.Identity, waitsFor, context.Cause(ctx))
		}
	}
}

// pollWaitMax is the longest that one Remove or Move call waits on the server before the client
// polls again.
const pollWaitMax = time.Second

// pollWait returns how long one Remove or Move call may wait on the server. It is short enough for
// the server to report what it is waiting for before ctx expires.
func pollWait(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return pollWaitMax
	}
	return max(50*time.Millisecond, min(pollWaitMax, time.Until(deadline)/2))
}

// pollContext returns the context for one Remove or Move call. It adds a timeout if ctx has no
// deadline.
func (c *Client) pollContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, pollWaitMax+c.config.Timeout, errCallTimeout)
}

// markOutcomeUnknown converts a "nothing was changed" error of a Remove or Move call into an
// unknown outcome, if an earlier call has already started the operation. waitsFor is what the
// earlier call reported, or empty if there was none.
func markOutcomeUnknown(err error, what, waitsFor string) error {
	e, ok := errors.AsType[*Error](err)
	if waitsFor == "" || !ok || (!e.isUnavailable() && !errors.Is(e, ErrOverloaded)) {
		return err
	}
	unknown := *e
	unknown.Reason = apiv1.ReasonOutcomeUnknown
	unknown.Message = fmt.Sprintf("%s was started and was waiting for %s; its outcome is unknown because of %s", what, waitsFor, e.Reason)
	return &unknown
}

// Remove asks the owner of id to stop and release it, and waits until the placement is no longer
// visible on any server. If epoch is not zero, only the placement with that epoch is removed. If
// waiting is not nil, it is called periodically with a description of what Remove is waiting for.
//
// Unless it returns ErrFenced, Remove also stops the cluster from keeping id (see
// [PlaceOptions.Keep]), even if id has no owner at the moment.
//
// If ctx comes from a running handler of id, the removal has to wait for that handler. Remove then
// returns as soon as the removal has started.
//
// If the owner does not stop, Remove waits until ctx is done, so give ctx a deadline. If ctx is
// done after the removal has started, the error wraps the context's cause, and the removal
// continues in the cluster.
//
// Remove also returns [ErrNotPlaced], [ErrFenced], [ErrUnavailable], [ErrInvalid] or [ErrOutcomeUnknown].
// After ErrOutcomeUnknown, the removal may have started.
func (c *Client) Remove(ctx context.Context, id placement.Identity, epoch placement.Epoch, waiting func(what string)) error {
	defer c.Forget(id, 0) // the invalidation from the watch may arrive later
	waitsFor := ""
	handlers := routing.Chain(ctx)
	for first := true; ; first = false {
		wait := pollWait(ctx)
		if first && len(handlers) > 0 {
			wait = 0 // the removal may wait for the caller
		}
		call, cancel := c.pollContext(ctx)
		resp, err := c.api.Remove(call, &apiv1.RemoveRequest{Kind: id.Kind, Key: id.Key, Epoch: uint64(epoch), Wait: durationpb.New(wait)})
		cancel()
		if err != nil {
			if e, ok := err.(*Error); ok && !first && (e.Is(ErrNotPlaced) || e.Is(ErrFenced)) {
				return nil // the removal completed between two calls
			}
			if waitsFor != "" && ctx.Err() != nil {
				return fmt.Errorf("removal of %v is still in progress, waiting for %s: %w", id, waitsFor, context.Cause(ctx))
			}
			return markOutcomeUnknown(err, fmt.Sprintf("removal of %v", id), waitsFor)
		}
		if resp.Done || slices.Contains(handlers, placement.Epoch(resp.Placement.GetEpoch())) {
			return nil
		}
		// Pin the epoch, so that the next call does not remove a newer placement. A released
		// placement has no epoch; use 1 then, which no placement ever has.
		epoch = cmp.Or(placement.Epoch(resp.Placement.GetEpoch()), epoch, 1)
		if waiting != nil {
			waiting(resp.WaitsFor)
		}
		waitsFor = resp.WaitsFor
		if ctx.Err() != nil {
			return fmt.Errorf("removal of %v is still in progress, waiting for %s: %w", id, resp.WaitsFor, context.Cause(ctx))
		}
	}
}
