package lookupclient

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/placewindow"
	"github.com/berth/berth/lookupclient/internal/workpool"
	"github.com/berth/berth/placement"
)

// This file decides which resolutions wait in the client during an overload.

// resolveInTurn is like lookUpOrPlace, but first waits for room in the window of id's kind.
func (c *Client) resolveInTurn(ctx context.Context, id placement.Identity, x *resolution) (p Placement, created bool, err error) {
	// A caller that limits its attempts wants a quick error, and the queue may be waiting for an activation.
	if c.conn.config.Attempts != 0 || workpool.IsActivating(ctx) {
		return c.lookUpOrPlace(ctx, id, x.own, nil)
	}
	turn, isFull := c.windows.Begin(id.Kind)
	defer func() { turn.End(created) }()
	if isFull {
		if _, ok := ctx.Deadline(); !ok { // the wait counts toward the call's timeout
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.conn.placeTimeout)
			defer cancel()
		}
		if err := c.awaitTurn(ctx, id, x, turn); err != nil {
			return Placement{}, false, err
		}
	}
	return c.lookUpOrPlace(ctx, id, x.own, turn)
}

// awaitTurn waits only if id may be new, because the leader rejects no other identity for its members' load.
func (c *Client) awaitTurn(ctx context.Context, id placement.Identity, x *resolution, turn *placewindow.Turn) error {
	switch _, err := c.triage.lookUp(ctx, id); {
	case err == errAbsent:
		x.skipLastKnown()
	case errors.Is(err, context.DeadlineExceeded): // probably because this process lacks CPU time
	default:
		return nil
	}
	if turn.Wait(ctx, c.conn.ctx.Done()) {
		return nil
	}
	if ctx.Err() == nil {
		return errClientClosed
	}
	return errNoTurn(id).withContextErr(ctx)
}

// errNoTurn returns the error that the leader would have returned.
func errNoTurn(id placement.Identity) *Error {
	const retryHint = 250 * time.Millisecond
	message := id.String() + " has waited behind other new identities of its kind; nothing was changed"
	metadata := map[string]string{"kind": id.Kind, "key": id.Key}
	e := toError(apiv1.Status(apiv1.ReasonOverloaded, message, metadata, retryHint).Err(), false)
	e.Attempts, e.LastReason = 1, e.Reason
	return e
}
