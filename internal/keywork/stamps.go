package keywork

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file notices a table that has gone back while no process knew its last commits: the service was stopped, or the
// owners have died with the database's primary. The quick sweep of a first instance covers neither the second case nor the
// deadlines of a Go kind, which only a full sweep finds. That activates every key with a value, which is too much for each
// start of a service.
//
// The loss strands a job or a deadline only if its alarm has ended, or was postponed, since then. So after such
// a move of an alarm, the member raises a number, the stamp, first in a row of the table and then in the cluster. A
// table with a lower stamp than the cluster's has therefore gone back to before a move.

// stampInterval is the least time between two stamps of one member and kind.
const stampInterval = 5 * time.Second

// stampRow returns the identity column of the row that has a kind's stamp. The mark has no room for the stamp, because
// each write of the mark stops its sweeper.
func stampRow(kind string) string { return "berth-stamp-" + kind }

// NoteAlarmMoved records that the member is ending or postponing an alarm of a kind, for a value that is already stored.
// It does not block.
func (h *Host) NoteAlarmMoved(kind string) { h.signals[kind].alarmMoved.raise() }

// keepStamp checks the stamp of a kind at the start, and raises it after each move of an alarm, until ctx is done.
func (h *Host) keepStamp(ctx context.Context, kind string) {
	hasMoved := false
	for awaitOpen(ctx, h.config.Kinds[kind].Table) {
		err := h.updateStamp(ctx, kind, hasMoved)
		if err != nil && !errors.Is(err, ErrNoRecords) {
			const message = "cannot update the row by which the kind notices a restore of its database, and will retry"
			if repeats, ok := h.warnings.AllowCount(subject{message, Work{Kind: kind}}); ok && ctx.Err() == nil {
				h.config.Log().Warn(message, "kind", kind, "row", stampRow(kind), "error", err, h.config.RepeatsField, repeats)
			}
			if !ctxtime.Wait(ctx, time.Minute) {
				return
			}
			continue
		}
		if hasMoved {
			ctxtime.Sleep(ctx, stampInterval)
		}
		if hasMoved = h.signals[kind].alarmMoved.wait(ctx); !hasMoved {
			return
		}
	}
}

// updateStamp starts a sweep if the table has gone back. It raises the stamp in that case, and if an alarm has moved.
func (h *Host) updateStamp(ctx context.Context, kind string, hasMoved bool) error {
	ctx, cancel := context.WithTimeout(ctx, sweep.CallTimeout)
	defer cancel()
	// The record comes first. If the row were read first, another member could raise both in between.
	record, err := h.member.KindTable(ctx, kind)
	if err != nil || record.BelowLevel || (record.Stamp == 0 && !hasMoved) {
		return err
	}
	table := h.config.Kinds[kind].Table
	row, err := table.ReadMark(ctx, stampRow(kind))
	if err != nil {
		return err
	}
	stamp, _ := strconv.ParseUint(row.Value, 10, 64) // zero for a new row
	if stamp < record.Stamp {
		h.config.Log().Warn("the table has gone back in time, as in a restore or a failover, so the kind is swept", "kind", kind)
		h.signals[kind].wentBack.raise()
	} else if !hasMoved {
		return nil
	}
	stamp = max(stamp, record.Stamp) + 1
	isWritten, err := table.WriteMark(ctx, stampRow(kind), sweep.Row{Version: row.Version, Value: strconv.FormatUint(stamp, 10)})
	if err != nil || !isWritten { // another member's stamp is also later than this member's move
		return err
	}
	_, err = h.member.ReportTable(ctx, &apiv1.ReportKindTableRequest{Kind: kind, Stamp: stamp})
	return err
}
