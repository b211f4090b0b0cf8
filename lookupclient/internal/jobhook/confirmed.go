package jobhook

import (
	"context"
	"slices"
	"sync"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file passes between a State and package sqlstate what both need to notice a database that has lost commits. Like
// the header, all of it travels in the context of Claim and Write.

// confirmedRowsMax limits the rows that an activation follows. It has more than one only behind a wrapper of its Store.
const confirmedRowsMax = 8

// ConfirmedRow is a state of a row that its database has confirmed.
type ConfirmedRow struct {
	Table   *Table
	ID      placement.Identity
	Epoch   placement.Epoch
	Version int64
	// IsPurgeable indicates that the row has nothing that a purge would keep, so its absence proves no loss.
	IsPurgeable bool
}

// Confirmed has the latest confirmed state of each row that one activation has claimed. The zero value is ready to use,
// and it is safe for concurrent use. A nil Confirmed keeps nothing.
type Confirmed struct {
	// IsForDevelopment indicates a test or a cluster for development, whose table may be emptied at any time.
	IsForDevelopment bool

	mu   sync.Mutex
	rows []ConfirmedRow
}

type confirmedKey struct{}

// WithConfirmed returns the context for a call of Store.Claim or Store.Write.
func WithConfirmed(ctx context.Context, c *Confirmed) context.Context {
	return context.WithValue(ctx, confirmedKey{}, c)
}

// ConfirmedIn returns nil if no State makes the call, or if a wrapper has dropped its context.
func ConfirmedIn(ctx context.Context) *Confirmed {
	c, _ := ctx.Value(confirmedKey{}).(*Confirmed)
	return c
}

// MayUseAnyTable reports whether a claim needs no check of the table's ID.
func (c *Confirmed) MayUseAnyTable() bool { return c != nil && c.IsForDevelopment }

// Find returns the state of a row. Its version is zero if the row is unknown.
func (c *Confirmed) Find(table *Table, id placement.Identity, epoch placement.Epoch) (_ ConfirmedRow, isKnown bool) {
	if c == nil {
		return ConfirmedRow{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.index(table, id, epoch); i >= 0 {
		return c.rows[i], true
	}
	return ConfirmedRow{}, false
}

// Record keeps the state of a row, unless a later one is known.
func (c *Confirmed) Record(row ConfirmedRow) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch i := c.index(row.Table, row.ID, row.Epoch); {
	case i < 0 && len(c.rows) < confirmedRowsMax:
		c.rows = append(c.rows, row)
	case i >= 0 && c.rows[i].Version < row.Version:
		c.rows[i] = row
	}
}

// RowsIn returns the rows in one table.
func (c *Confirmed) RowsIn(table *Table) []ConfirmedRow {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.rows), func(r ConfirmedRow) bool { return r.Table != table })
}

func (c *Confirmed) index(table *Table, id placement.Identity, epoch placement.Epoch) int {
	return slices.IndexFunc(c.rows, func(r ConfirmedRow) bool { return r.Table == table && r.Epoch == epoch && r.ID == id })
}

// Commit returns the confirmed state of the row that has the header. It is zero if the table has no ID.
func (b *Binding) Commit(c *Confirmed) jobrow.Commit {
	row, isKnown := c.Find(b.bound.table, b.bound.id, b.bound.epoch)
	if !isKnown || row.Table.ID == "" {
		return jobrow.Commit{}
	}
	return jobrow.Commit{Table: row.Table.ID, Row: row.ID.String(), Epoch: row.Epoch, Version: row.Version}
}

type causesKey struct{}

type boundCauses struct {
	row    rowID
	causes []jobrow.Cause
}

// WithCauses returns the context for a write of the row that has the header.
func (b *Binding) WithCauses(ctx context.Context, causes []jobrow.Cause) context.Context {
	if len(causes) == 0 {
		return ctx
	}
	return context.WithValue(ctx, causesKey{}, boundCauses{b.bound, causes})
}

// CausesOf returns the causes that the table must have for a write of a row.
func (t *Table) CausesOf(ctx context.Context, id placement.Identity, epoch placement.Epoch) []jobrow.Cause {
	bound, _ := ctx.Value(causesKey{}).(boundCauses)
	if bound.row != (rowID{t, id, epoch}) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(bound.causes), func(c jobrow.Cause) bool { return c.Table != t.ID })
}

// History tells whether a table still has the commits that it has confirmed to this process.
type History interface {
	// Check looks for recent commits, unless it has seen them all, and isInUse is false.
	Check(ctx context.Context, isInUse bool) error
	// Losses returns how often the table has been found to lack a commit.
	Losses() int
	// FindAhead returns the indexes of the activations that know a commit which the table lacks.
	FindAhead(ctx context.Context, activations []*Confirmed) ([]int, error)
	// TakeLost returns the identities that have been found to lack a confirmed write since the previous call.
	TakeLost() []placement.Identity
}
