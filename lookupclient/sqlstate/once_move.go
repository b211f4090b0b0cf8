package sqlstate

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/ctxlog"
)

// This file decides when receipts move from the value to the table.
//
// A move has two steps: a goroutine inserts the receipts, and a later change removes them from the
// value. Only stored receipts move. Their changes are final, so the insert needs no transaction or
// epoch, and any owner may repeat it.

const (
	// moveReceiptsMin is how many stored receipts start a move.
	moveReceiptsMin = 16
	// busyMoveReceiptsMin applies instead for busyMoveInterval after a move has begun. A commit for
	// each batch would compete with the batch's own.
	busyMoveReceiptsMin = 96
	busyMoveInterval    = 50 * time.Millisecond
	// storedReceiptsMax is how many stored receipts make a change wait for their move. So a value has
	// fewer than these, plus those of one batch.
	storedReceiptsMax = 256
)

// receiptMover moves the receipts of one activation and one Once.
type receiptMover struct {
	beganAt time.Time  // of the last move; zero before the first
	moving  Receipts   // nil between moves
	result  chan error // gets the result of the insert
}

// shrink returns recent without the receipts that have reached the table, and starts the next move.
// stored has the receipts of the last successful write.
func (c *onceCall) shrink(ctx context.Context, recent, stored Receipts) (Receipts, error) {
	if len(recent) < moveReceiptsMin && c.shared.movers == nil {
		return recent, nil // most activations need no mover
	}
	m := c.mover()
	for {
		movable := recent.prefixIn(stored) // the write of the others may still fail
		isFull := len(movable) >= storedReceiptsMax
		mustWait := isFull
		isNew := m.moving == nil
		if isNew {
			if !m.isDue(len(movable)) {
				return recent, nil
			}
			// The activation of a quiet identity may end without another change for the second step.
			mustWait = isFull || m.beganAt.IsZero()
			c.startMove(ctx, m, movable)
		}
		if isRunning := len(m.result) == 0; isRunning && !mustWait {
			return recent, nil
		}
		moved, err := m.finish()
		switch {
		case err == nil:
			c.updateLookups(moved)
			recent = slices.DeleteFunc(recent, func(r receipt) bool { return moved[r.id()] == r })
		case !isFull:
			return recent, nil // a later change retries
		case isNew: // an earlier move may have failed long ago, so the loop retries that
			return nil, err
		}
	}
}

func (c *onceCall) mover() *receiptMover {
	s := c.shared
	if s.movers == nil {
		s.movers = map[*receiptTable]*receiptMover{}
	}
	if s.movers[c.table] == nil {
		s.movers[c.table] = &receiptMover{result: make(chan error, 1)}
	}
	return s.movers[c.table]
}

func (m *receiptMover) isDue(movable int) bool {
	if time.Since(m.beganAt) < busyMoveInterval {
		return movable >= busyMoveReceiptsMin
	}
	return movable >= moveReceiptsMin
}

func (c *onceCall) startMove(ctx context.Context, m *receiptMover, movable Receipts) {
	m.beganAt = time.Now()
	m.moving = slices.Clone(movable)
	ctx, cancel := c.tableContext(ctx)
	go func() {
		defer cancel()
		err := c.table.insert(ctx, m.moving)
		m.result <- err
		if hasStopped := errors.Is(ctx.Err(), context.Canceled); err != nil && !hasStopped {
			c.warnOfFailedMove(err)
		}
	}()
}

// warnOfFailedMove logs what no caller learns until the value has storedReceiptsMax receipts.
func (c *onceCall) warnOfFailedMove(err error) {
	id := c.activation.Identity
	if suppressed, ok := c.table.moveWarnings.AllowCount(id.Kind); ok {
		logger := ctxlog.From(private.Of(c.activation).Lifetime())
		logger.Warn("cannot move receipts", "kind", id.Kind, "identity", id.String(), "error", err, "more", suppressed)
	}
}

// finish waits for the insert, and returns its receipts by ID.
func (m *receiptMover) finish() (map[string]receipt, error) {
	defer func() { m.moving = nil }()
	if err := <-m.result; err != nil {
		return nil, err
	}
	return m.moving.byID(), nil
}

func (rs Receipts) byID() map[string]receipt {
	byID := make(map[string]receipt, len(rs))
	for _, r := range rs {
		byID[r.id()] = r
	}
	return byID
}

// moveAll moves the receipts of a deleted value to the table, where they expire, and reports whether it has
// removed any from v. v is a copy of the stored value.
func (o *Once[T, R]) moveAll(ctx context.Context, a *lookupclient.Activation, v *T) bool {
	receipts := *o.field(v)
	if len(receipts) == 0 || slices.ContainsFunc(receipts, func(r receipt) bool { return !r.isValid() }) {
		return false
	}
	call := o.newCall(a)
	ctx, cancel := call.tableContext(ctx)
	defer cancel()
	if err := o.table.insert(ctx, receipts); err != nil {
		call.warnOfFailedMove(err)
		return false
	}
	call.updateLookups(receipts.byID())
	*o.field(v) = nil
	return true
}
