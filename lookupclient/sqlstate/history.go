package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
	"github.com/berth/berth/placement"
)

// This file notices that a table has lost commits, as after a failover or a restore. It compares rows with what the
// database has confirmed: when a write is rejected, when a row is loaded again, and in a periodic check of witnesses.
//
// No write depends on this file, because each has its own conditions. It only ends outdated reads, and lets the member
// report the loss and set the alarms again.

// lostMax limits the identities that wait to be reported.
const lostMax = 1 << 20

// loss is what a row lacks of a confirmed state.
type loss int

const (
	noLoss loss = iota
	lostClaim
	lostWrite
)

func lossOf(confirmed jobhook.ConfirmedRow, r record, exists bool) loss {
	mayBePurged := confirmed.IsPurgeable && (!exists || r.epoch > int64(confirmed.Epoch))
	switch {
	case mayBePurged:
		return noLoss
	case !exists || r.version < confirmed.Version:
		return lostWrite
	case r.epoch < int64(confirmed.Epoch):
		return lostClaim
	}
	return noLoss
}

// isPurgeable reports whether one of the manual's purges can delete a row with this column.
func isPurgeable(column sql.NullString) bool {
	const onlyFloor = headerPrefix + `{"jobs":[],"receipts":[],`
	return !column.Valid || (strings.HasPrefix(column.String, onlyFloor) && strings.HasSuffix(column.String, "\n"))
}

// history implements [jobhook.History]. It is safe for concurrent use.
type history struct {
	own       *ownTable
	headers   *jobhook.Table
	witnesses witnesses

	mu     sync.Mutex
	losses int
	lost   map[placement.Identity]bool
}

// recordLoad records the state of a row that has just been claimed.
func (h *history) recordLoad(ctx context.Context, id placement.Identity, epoch placement.Epoch, r record) {
	if w, isFound := h.witnesses.find(id); isFound && lossOf(w.ConfirmedRow, r, true) == lostWrite {
		_, _ = h.prove(ctx, w.ConfirmedRow) // a failure must not fail the load
	}
	h.record(ctx, id, epoch, r.version, r.value)
}

// record records the state of a row that has just been confirmed.
func (h *history) record(ctx context.Context, id placement.Identity, epoch placement.Epoch, version int64, column sql.NullString) {
	if confirmed := jobhook.ConfirmedIn(ctx); confirmed != nil {
		row := jobhook.ConfirmedRow{Table: h.headers, ID: id, Epoch: epoch, Version: version, IsPurgeable: isPurgeable(column)}
		confirmed.Record(row)
		h.witnesses.add(ctx, row)
	}
}

// recordFailure handles a write that has failed on top of a confirmed state, and returns its error. The activation is likely
// to end.
func (h *history) recordFailure(ctx context.Context, confirmed jobhook.ConfirmedRow, err error) error {
	h.witnesses.doubt(ctx, confirmed)
	if !errors.As(err, new(*fence.StaleError)) {
		return err
	}
	// The usual reason is a new owner. But if it is a loss, the next owner would hide that.
	if isLost, _ := h.prove(ctx, confirmed); isLost {
		return fmt.Errorf("the database has lost a confirmed write, as in a failover: %w", err)
	}
	return err
}

// prove asks the primary whether it lacks a confirmed state, and records a loss. A table that is being reloaded from a dump,
// or has been replaced, lacks its ID too. That is no loss, and the claims report it.
func (h *history) prove(ctx context.Context, confirmed jobhook.ConfirmedRow) (isLost bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if isOwn, err := h.own.isReachedBy(ctx); err != nil || !isOwn {
		return false, err
	}
	l, err := sqlpool.Run(ctx, h.own.db, func(c sqlpool.Conn) (loss, error) {
		r, exists, err := h.own.table.queryPrimary(ctx, c, confirmed.ID.String())
		return lossOf(confirmed, r, exists), err
	})
	if err != nil || l == noLoss {
		return false, err
	}
	h.mu.Lock()
	h.losses++
	h.mu.Unlock()
	h.name(confirmed.ID, l)
	return true, nil
}

func (h *history) name(id placement.Identity, l loss) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lost == nil {
		h.lost = map[placement.Identity]bool{}
	}
	if l == lostWrite && len(h.lost) < lostMax {
		h.lost[id] = true
	}
}

func (h *history) Losses() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.losses
}

func (h *history) Check(ctx context.Context, isInUse bool) error {
	list := h.witnesses.list(!isInUse)
	if len(list) == 0 {
		return nil
	}
	rows := make([]jobhook.ConfirmedRow, len(list))
	for i, w := range list {
		rows[i] = w.ConfirmedRow
	}
	found, err := h.readVersions(ctx, rows)
	if err != nil {
		return err
	}
	lossIn := func(w witness) loss {
		r, exists := found[w.ID.String()]
		return lossOf(w.ConfirmedRow, r, exists)
	}
	// The read may have reached a replica, or another tenant's table.
	if i := slices.IndexFunc(list, func(w witness) bool { return lossIn(w) != noLoss }); i >= 0 {
		isLost, err := h.prove(valuesWithin(ctx, list[i].ctx), list[i].ConfirmedRow)
		if err != nil {
			return err
		}
		for _, w := range list {
			if isLost {
				h.name(w.ID, lossIn(w))
			}
		}
	}
	h.witnesses.settle(list, found, h.own.values)
	return nil
}

func (h *history) FindAhead(ctx context.Context, activations []*jobhook.Confirmed) (ahead []int, _ error) {
	var rows []jobhook.ConfirmedRow
	var owners []int
	for i, a := range activations {
		for _, row := range a.RowsIn(h.headers) {
			rows, owners = append(rows, row), append(owners, i)
		}
	}
	found, err := h.readVersions(ctx, rows)
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		r, exists := found[row.ID.String()]
		if l := lossOf(row, r, exists); l != noLoss || !exists { // without its row, an activation cannot write
			h.name(row.ID, l)
			ahead = append(ahead, owners[i])
		}
	}
	return ahead, nil
}

func (h *history) readVersions(ctx context.Context, rows []jobhook.ConfirmedRow) (map[string]record, error) {
	ctx = valuesWithin(ctx, h.own.values)
	found := make(map[string]record, len(rows))
	for chunk := range slices.Chunk(rows, versionRowsMax) { // other statements get the connection in between
		names := make([]string, len(chunk))
		for i, row := range chunk {
			names[i] = row.ID.String()
		}
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		versions, err := sqlpool.Run(ctx, h.own.db, func(c sqlpool.Conn) (map[string]record, error) {
			return h.own.table.queryVersions(ctx, c, names)
		})
		cancel()
		if err != nil {
			return nil, err
		}
		maps.Copy(found, versions)
	}
	return found, nil
}

func (h *history) TakeLost() []placement.Identity {
	h.mu.Lock()
	defer h.mu.Unlock()
	lost := slices.Collect(maps.Keys(h.lost))
	h.lost = nil
	return lost
}

// valuesWithin returns a context that ends with lifetime, and has only the values of another.
func valuesWithin(lifetime, values context.Context) context.Context {
	return mixedContext{lifetime, context.WithoutCancel(values)}
}

type mixedContext struct {
	context.Context
	values context.Context
}

func (c mixedContext) Value(key any) any { return c.values.Value(key) }
