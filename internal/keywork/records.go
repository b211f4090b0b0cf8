package keywork

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file checks a table against two records, which outlast all members:
//
//   - The cluster has the ID of each kind's table. That reveals a table that was dropped and created again, or swapped.
//   - The table has the cluster of each kind, in the kind's mark. That reveals a second cluster, whose epochs and alarms
//     do not belong to the rows.
//
// berth kind accept-table overrides both. A cluster for development checks neither.

const (
	// markTimeout limits how long a start waits for the mark.
	markTimeout = 5 * time.Second
	// The delay between two attempts to record a table doubles between these limits. A new cluster reaches the feature
	// level within moments, but an upgrade can wait for weeks until it is finalized.
	recordDelayMin, recordDelayMax = time.Second, time.Minute
)

// acceptCommand returns the command that accepts a deliberate change of a kind's table or cluster.
func acceptCommand(kind, id string) string { return "berth kind accept-table " + kind + " " + id }

// checkRecords returns [ErrOtherTable] if a record contradicts a table, and creates the records that are missing. Any
// other error is worth a retry.
func (h *Host) checkRecords(ctx context.Context, kind, id string) error {
	// The cluster's record comes first. A member that takes an accepted table over writes the mark, and then ends the
	// acceptance. In the other order, a second member could read the old mark, and then find no acceptance.
	record, err := h.member.KindTable(ctx, kind)
	switch {
	case errors.Is(err, ErrNoRecords):
		h.signals[kind].unrecorded.raise()
		return nil
	case err != nil:
		return fmt.Errorf("get the ID of the table of the kind %s: %w", kind, err)
	case record.Development:
		h.isForDevelopment.Store(true)
		return nil
	case record.Id != "" && record.Id != id:
		return otherTableError(kind, id, record.Id)
	}

	isMarked, err := h.checkMark(ctx, kind, id, record.Accepted)
	switch {
	case err != nil:
		return err
	case record.BelowLevel:
		h.signals[kind].unrecorded.raise()
		return nil
	case record.Id == "" || (record.Accepted && isMarked):
		return h.recordTable(ctx, kind, id)
	}
	return nil
}

// IsForDevelopment reports whether the check of the tables has found a cluster for development.
func (h *Host) IsForDevelopment() bool { return h.isForDevelopment.Load() }

// checkMark fails if a kind's rows belong to an unrelated cluster, and otherwise makes the mark name this cluster.
//
// A mark that cannot be read or written does not keep the member from starting, because an application's constraint or
// trigger may reject that row.
func (h *Host) checkMark(ctx context.Context, kind, id string, isAccepted bool) (isMarked bool, _ error) {
	self := h.member.Incarnation()
	if self == 0 {
		return false, errors.New("the member has lost its lease")
	}
	marking, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	other, err := sweep.Own(marking, h.config.Kinds[kind].Marks, kind, sweep.Owner{Cluster: h.member.Cluster(), Member: self}, isAccepted)
	if other != "" {
		return false, fmt.Errorf("%w: the rows of the kind %s belong to the cluster %s, but this is the cluster %s; "+
			"check the addresses of the database and of berth, and restore berth if its servers have lost their data; "+
			"to give the rows to this cluster on purpose, which starts their stored jobs here, run: %s",
			ErrOtherTable, kind, other, h.member.Cluster(), acceptCommand(kind, id))
	}
	if err != nil && ctx.Err() == nil {
		h.config.Log().Warn("cannot check which cluster the kind's rows belong to", "kind", kind, "error", err)
	}
	return err == nil, context.Cause(ctx)
}

// recordTable gives the cluster the ID of a kind's table. It fails if another member has just given it another.
func (h *Host) recordTable(ctx context.Context, kind, id string) error {
	record, err := h.member.ReportTable(ctx, &apiv1.ReportKindTableRequest{Kind: kind, Id: id})
	if err != nil {
		return fmt.Errorf("record the table of the kind %s: %w", kind, err)
	}
	if record.Id != id {
		return otherTableError(kind, id, record.Id)
	}
	return nil
}

func otherTableError(kind, id, recorded string) error {
	return fmt.Errorf("%w: the kind %s is stored in the table with the ID %s, but the table here has the ID %s; "+
		"check the address of the database, and restore the table if it was dropped; "+
		"to continue with this table on purpose, run: %s",
		ErrOtherTable, kind, recorded, id, acceptCommand(kind, id))
}

// recordTableLater records a table that has passed its check below feature level 9, once the cluster has that level. So
// the first cold start after an upgrade is already checked.
func (h *Host) recordTableLater(ctx context.Context, kind string) {
	unrecorded := h.signals[kind].unrecorded
	for delay := recordDelayMin; unrecorded.wait(ctx) && ctxtime.Wait(ctx, delay); delay = min(2*delay, recordDelayMax) {
		record, err := h.member.KindTable(ctx, kind)
		id, hasPassed := h.tables.accepted.Load(kind)
		if err != nil || record.BelowLevel || !hasPassed {
			unrecorded.raise()
			continue
		}
		// This member is already serving, so a refusal can only be a warning of its next start.
		if err := h.checkRecords(ctx, kind, id.(string)); errors.Is(err, ErrOtherTable) {
			h.config.Log().Error("the next start of this instance will fail", "kind", kind, "error", err)
		} else if err != nil {
			unrecorded.raise()
		}
	}
}
