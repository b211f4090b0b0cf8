package lookupclient

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/overload"
	"github.com/berth/berth/lookupclient/internal/workpool"
	"github.com/berth/berth/placement"
)

// This file decides which resolutions wait in the client during an overload. Package overload has the table.

// resolveWithPermit is like lookUpOrPlace, but first waits for room in the window of id's kind.
func (c *Client) resolveWithPermit(ctx context.Context, id placement.Identity, x *resolution) (p Placement, created bool, err error) {
	// A caller that limits its attempts wants a quick error, and the queue may be waiting for an activation.
	if c.config.Attempts != 0 || workpool.IsActivating(ctx) {
		return c.lookUpOrPlace(ctx, id, x.own, nil)
	}
	permit, isFull := c.conn.beginResolve(id.Kind)
	defer func() { permit.End(created) }()
	if isFull {
		if _, ok := ctx.Deadline(); !ok { // the wait counts toward the call's timeout
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.placeTimeout)
			defer cancel()
		}
		if err := c.awaitRoom(ctx, id, x, permit); err != nil {
			return Placement{}, false, err
		}
	}
	return c.lookUpOrPlace(ctx, id, x.own, permit)
}

// awaitRoom waits only if id may be new, because the leader rejects no other identity for its members' load.
func (c *Client) awaitRoom(ctx context.Context, id placement.Identity, x *resolution, permit *overload.Permit) error {
	switch _, err := c.triage.lookUp(ctx, id); {
	case err == errAbsent:
		x.skipLastKnown()
	case errors.Is(err, context.DeadlineExceeded): // probably because this process lacks CPU time
	default:
		return nil
	}
	if permit.Wait(ctx, c.conn.done()) {
		return nil
	}
	if ctx.Err() == nil {
		return errClientClosed
	}
	return errNoRoom(id).withContextErr(ctx)
}

// errNoRoom returns the error that the leader would have returned.
func errNoRoom(id placement.Identity) *Error {
	const retryHint = 250 * time.Millisecond
	message := id.String() + " has waited behind other new identities of its kind; nothing was changed"
	metadata := map[string]string{"kind": id.Kind, "key": id.Key}
	e := toError(apiv1.Status(apiv1.ReasonOverloaded, message, metadata, retryHint).Err(), false)
	e.Attempts, e.LastReason = 1, e.Reason
	return e
}
