package jobhook

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/placement"
)

// This file passes the header of a row, which has its jobs and messages, between a State and package sqlstate.
//
// The methods of a Store have no parameter for a header, and an application may put its own wrapper between the
// two sides. So the header travels in the context. A wrapper may pass that context to a second table, to another
// identity or to another State, and it may drop the context. One rule keeps all of those from losing a header:
//
//	The claim of an activation binds its header to one row. That row is written only with the header, and no other
//	row gets or replaces the header.

// ErrUnbound is the error of each claim or write that would break the rule.
var ErrUnbound = errors.New("jobs and messages need the Store of package sqlstate, " +
	"and a wrapper of that must pass on each call with its context")

// Table is the side of one Store of package sqlstate. Its address identifies that Store. The zero value is ready
// to use, and it is safe for concurrent use.
type Table struct {
	ID string // of the table in the database; it may be empty

	hasBoundRows atomic.Bool // by a State with jobs, which binds each of its rows

	// A State without jobs binds only the rows that have a header. Its other writes need no context.
	keptRows    sync.Map // by rowID, the *byte that stands for its Binding
	hasKeptRows atomic.Bool
}

// rowID names a row under one claim.
type rowID struct {
	table *Table
	id    placement.Identity
	epoch placement.Epoch
}

// claimedRow is a row with the header that a write to it must store.
type claimedRow struct {
	rowID
	header string // JSON; empty if the row has none
}

// Call is one call of Claim, or one call of Write for a bound row. It is safe for concurrent use, because a wrapper may
// call its stores concurrently.
type Call struct {
	mu      sync.Mutex
	isClaim bool
	// In a write, bound is the activation's row with its next header, and others are the further rows that the
	// wrapper has claimed. A claim collects all rows in others, until Bind chooses.
	bound        claimedRow
	others       []claimedRow
	reachedBound bool
	binding      *Binding // in a write; it keeps the row in Table.keptRows
}

type callKey struct{}

// Binding is the row that has an activation's header. It never changes.
type Binding struct {
	bound  rowID
	others []claimedRow // a wrapper has claimed these too, and they have no header
}

// BeginClaim returns the context for a call of Store.Claim. Call [Call.Bind] after that has succeeded.
func BeginClaim(ctx context.Context) (context.Context, *Call) {
	c := &Call{isClaim: true}
	return context.WithValue(ctx, callKey{}, c), c
}

// Bind ends a claim, chooses the row that has the activation's header, and returns that header. own is the table
// that package sqlstate has opened for the State, or nil.
//
// Usually the claim has reached one row, which need not be that of id in own: a wrapper may rename identities, or
// spread them over tables. If the claim has reached several rows, the row of id in own must be among them.
func (c *Call) Bind(own *Table, id placement.Identity) (_ *Binding, header string, _ error) {
	b, header, err := bind(c.endClaim(), own, id)
	if err == nil {
		b.bound.table.hasBoundRows.Store(true)
	}
	return b, header, err
}

// BindIfHeader is [Call.Bind] for a State without jobs. It returns no Binding unless the claim has found a header, as
// after a rollback from a release with jobs. So the rule asks nothing of such a State's Store until then.
func (c *Call) BindIfHeader(own *Table, id placement.Identity) (_ *Binding, header string, _ error) {
	rows := c.endClaim()
	if !slices.ContainsFunc(rows, func(r claimedRow) bool { return r.header != "" }) {
		return nil, "", nil
	}
	b, header, err := bind(rows, own, id)
	if err != nil {
		return nil, "", err
	}
	// A write can outlast its activation, so the row stays listed for as long as any write can use the Binding.
	row, mark := b.bound, new(byte)
	row.table.keptRows.Store(row, mark)
	row.table.hasKeptRows.Store(true)
	runtime.AddCleanup(b, func(row rowID) { row.table.keptRows.CompareAndDelete(row, mark) }, row)
	return b, header, nil
}

// endClaim returns the rows that the claim has reached.
func (c *Call) endClaim() []claimedRow {
	c.mu.Lock()
	defer c.mu.Unlock()
	rows := c.others
	c.isClaim, c.others = false, nil // a later write with this context would store an outdated header
	return rows
}

func bind(rows []claimedRow, own *Table, id placement.Identity) (_ *Binding, header string, _ error) {
	i := 0
	if len(rows) != 1 {
		i = slices.IndexFunc(rows, func(r claimedRow) bool { return r.table == own && r.id == id })
	}
	if i < 0 {
		return nil, "", fmt.Errorf("%w: the claim has reached %d rows, but not the key's row in the State's own table", ErrUnbound, len(rows))
	}
	bound := rows[i]
	others := slices.Delete(rows, i, i+1)
	for i, r := range others {
		// A copy of the bound row may have the same header. Its next write drops that, which loses nothing.
		if r.header != "" && r.header != bound.header {
			return nil, "", fmt.Errorf("%w: the claim has also reached another row, of %v, whose jobs or messages would never run", ErrUnbound, r.id)
		}
		others[i].header = ""
	}
	return &Binding{bound: bound.rowID, others: slices.Clip(others)}, bound.header, nil
}

// BeginWrite returns the context for a call of Store.Write that stores a header in the bound row. Call
// [Call.CheckWritten] after that has succeeded.
func (b *Binding) BeginWrite(ctx context.Context, header string) (context.Context, *Call) {
	c := &Call{bound: claimedRow{b.bound, header}, others: b.others, binding: b}
	return context.WithValue(ctx, callKey{}, c), c
}

// CheckWritten returns [ErrUnbound] unless the write has reached the bound row. For example, a wrapper may skip
// the write of an unchanged value, although the header has a new job.
func (c *Call) CheckWritten() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.reachedBound {
		return ErrUnbound
	}
	return nil
}

// RecordClaim records that the Store has claimed a row with a header, which may be empty. It reports false if no
// State will keep that header. The claim must then fail, because the next write would erase the header.
func (t *Table) RecordClaim(ctx context.Context, id placement.Identity, epoch placement.Epoch, header string) bool {
	c, ok := ctx.Value(callKey{}).(*Call)
	if !ok {
		return header == ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	row := rowID{t, id, epoch}
	switch {
	case c.find(row) != nil: // a wrapper has repeated the claim, and the header under that epoch is known
	case c.isClaim || header == "":
		c.others = append(c.others, claimedRow{row, header})
	default:
		return false
	}
	return true
}

// HeaderToWrite returns the header that the Store must write with the value of a row. That is empty if the row
// needs none.
//
// If ctx does not know the row, it may be a bound row whose context a wrapper has dropped. So HeaderToWrite then
// returns [ErrUnbound], unless that row is certainly not bound.
func (t *Table) HeaderToWrite(ctx context.Context, id placement.Identity, epoch placement.Epoch) (string, error) {
	if c, ok := ctx.Value(callKey{}).(*Call); ok {
		c.mu.Lock()
		defer c.mu.Unlock()
		if row := c.find(rowID{t, id, epoch}); row != nil {
			c.reachedBound = c.reachedBound || row == &c.bound
			return row.header, nil
		}
	}
	if t.mayBeBound(rowID{t, id, epoch}) {
		return "", ErrUnbound
	}
	return "", nil
}

func (t *Table) mayBeBound(row rowID) bool {
	if t.hasBoundRows.Load() {
		return true
	}
	if !t.hasKeptRows.Load() {
		return false
	}
	_, isKept := t.keptRows.Load(row)
	return isKept
}

// find returns a row that the call knows, or nil. The caller holds mu.
func (c *Call) find(row rowID) *claimedRow {
	if c.bound.rowID == row {
		return &c.bound
	}
	for i := range c.others {
		if c.others[i].rowID == row {
			return &c.others[i]
		}
	}
	return nil
}
