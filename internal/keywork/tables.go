package keywork

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file keeps members with different tables from serving the same kind. That happens if one process has a wrong
// address for its database, and a key that moved to that process would not find its value.
//
// Each member announces the ID of each kind's table in a label. The table of the oldest live member counts as the right
// one, because a younger member may be about to fail this check itself. A member compares the labels only after it has
// joined. So if two members start together, the later one is sure to see the earlier.
//
// A table that has passed this comparison is then checked against the records, which records.go describes.

// TablePollInterval is the delay before a check of tables that has no final result lists the members again.
const TablePollInterval = 250 * time.Millisecond

// ErrOtherTable indicates that a table is not the one in which this cluster keeps a kind.
var ErrOtherTable = errors.New("wrong table")

// tableLabel returns the name of the label that has the ID of a kind's table.
func tableLabel(kind string) string { return "berth.table." + kind }

// AnnouncesTable reports whether a member's labels show that the member keeps a kind in a table.
func AnnouncesTable(labels map[string]string, kind string) bool {
	return labels[tableLabel(kind)] != ""
}

// tableCheck has the results of a host's comparisons.
type tableCheck struct {
	done     chan struct{} // closed once err is final
	err      error         // of Host.CheckTables
	accepted sync.Map      // by kind, the ID that has last passed a comparison
}

// CheckTables compares each [Kind.TableID] with the tables of the other members, and with the records. Call it once, when
// the member has joined. If it fails, the member must leave.
func (h *Host) CheckTables(ctx context.Context) error {
	ids := map[string]string{}
	for _, name := range h.kindsWith(hasTableID) {
		ids[name] = h.config.Kinds[name].TableID
	}
	if len(ids) > 0 {
		h.tables.err = h.awaitComparison(ctx, ids)
	}
	close(h.tables.done)
	return h.tables.err
}

// AwaitTables waits for the result of [Host.CheckTables]. The cluster can place a key on the member before that, so
// whatever claims a row must first call AwaitTables.
func (h *Host) AwaitTables(ctx context.Context) error {
	select {
	case <-h.tables.done:
		return h.tables.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// CheckLateTable is like [Host.CheckTables], for a table that may have opened after the join. The member cannot
// announce such a table, so it must match the other members even if those are younger.
func (h *Host) CheckLateTable(ctx context.Context, kind, id string) error {
	if err := h.AwaitTables(ctx); err != nil {
		return err
	}
	if accepted, _ := h.tables.accepted.Load(kind); accepted == id {
		return nil
	}
	return h.awaitComparison(ctx, map[string]string{kind: id})
}

// awaitComparison repeats a comparison until its result is final, or ctx is done. ids has the tables' IDs by kind.
func (h *Host) awaitComparison(ctx context.Context, ids map[string]string) error {
	var cause error
	for {
		isFinal, err := h.compareTables(ctx, ids)
		if err == nil {
			err = h.acceptTables(ctx, ids)
			isFinal = err == nil || errors.Is(err, ErrOtherTable)
		}
		if isFinal {
			return err
		}
		// If ctx has ended during the listing, err only reports that end. The previous error tells the operator more.
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if !ctxtime.Wait(ctx, TablePollInterval) {
			return cause
		}
	}
}

// compareTables returns an error if the oldest member that announces a table for one of the kinds has another table.
func (h *Host) compareTables(ctx context.Context, ids map[string]string) (isFinal bool, _ error) {
	members, err := h.member.LiveMembers(ctx)
	if err != nil {
		return false, fmt.Errorf("list the members to compare their tables: %w", err)
	}
	slices.SortFunc(members, func(a, b *apiv1.Member) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	for _, kind := range slices.Sorted(maps.Keys(ids)) {
		id, label := ids[kind], tableLabel(kind)
		i := slices.IndexFunc(members, func(m *apiv1.Member) bool {
			// The service may have closed the table that this member has announced, and opened another. The member's
			// own label then says nothing about the new table.
			isOutdated := m.Name == string(h.config.Name) && m.Labels[label] != id
			return m.Labels[label] != "" && !isOutdated
		})
		if i < 0 || members[i].Labels[label] == id {
			continue
		}
		// A member that leaves first cordons itself. So a cordoned member may belong to an earlier deployment that
		// this one replaces on purpose, and the result is open until that member has left.
		oldest := members[i]
		err := fmt.Errorf("%w: kind %s has another table here (ID %s) than on member %s (ID %s); "+
			"give all processes the same database and table, or a full copy of them, or give each service its own kind",
			ErrOtherTable, kind, id, oldest.Name, oldest.Labels[label])
		if h.config.Kinds[kind].Marks != nil {
			err = fmt.Errorf("%w; to change the table on purpose, stop the kind's other instances, and run: %s", err, acceptCommand(kind, id))
		}
		return !oldest.Cordoned, err
	}
	return true, nil
}

// acceptTables checks tables against the records, and remembers those that pass.
func (h *Host) acceptTables(ctx context.Context, ids map[string]string) error {
	// An operator who has moved a table with several kinds learns all commands from one start.
	var refusals []error
	for _, kind := range slices.Sorted(maps.Keys(ids)) {
		var err error
		if h.config.Kinds[kind].Marks != nil {
			err = h.checkRecords(ctx, kind, ids[kind])
		}
		switch {
		case errors.Is(err, ErrOtherTable):
			refusals = append(refusals, err)
		case err != nil:
			return err
		default:
			h.tables.accepted.Store(kind, ids[kind])
		}
	}
	return errors.Join(refusals...)
}
