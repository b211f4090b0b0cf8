package sqlstate

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/berth/berth/lookupclient/internal/ctxlog"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file keeps a State from claiming rows in another table than the one that it has opened. That table may have been
// dropped and created again, or the database's name may lead to another server. So each claim has the table's ID as its
// condition.

// ownIDRow is that condition, as the end of a SELECT. It is a format for the ID.
const ownIDRow = `FROM berth_state AS id WHERE id.identity = 'berth-table-id' AND id.version = %s`

// ownTable is the table that a State has opened. It is safe for concurrent use.
type ownTable struct {
	db    *sqlpool.DB
	table *table
	id    string // empty if the table has none
	// values is the context of Open. A pool may need its values, as for its tenant.
	values context.Context
	// hasTenants indicates that the pool chooses one of several tables for each statement. Claims then have no condition.
	hasTenants atomic.Bool
}

// isChecked reports whether claims have the table's ID as their condition.
func (o *ownTable) isChecked() bool { return o.id != "" && !o.hasTenants.Load() }

// inStatement returns a statement of the table, with ownIDRow in place of its verb.
func (o *ownTable) inStatement(format string) string {
	return fmt.Sprintf(format, o.table.rename(fmt.Sprintf(ownIDRow, o.id)))
}

// isReachedBy reports whether a statement with the values of ctx reaches the table.
func (o *ownTable) isReachedBy(ctx context.Context) (bool, error) {
	if o.id == "" {
		return true, nil
	}
	id, err := sqlpool.QueryValue[int64](ctx, o.db, o.table.selectID)
	return strconv.FormatInt(id, 10) == o.id, err
}

// allowTenants handles a claim that has met another ID. It returns nil if the claim should be repeated without its
// condition: the pool can tell its callers apart, and still reaches the State's own table for the caller of Open.
func (o *ownTable) allowTenants(ctx context.Context) error {
	mayChoose, err := o.mayChooseTable(ctx)
	isStillThere := false
	if err == nil && mayChoose {
		isStillThere, err = o.isReachedBy(valuesWithin(ctx, o.values))
	}
	switch {
	case err != nil:
		return err
	case !isStillThere:
		return fmt.Errorf("the table %s has been dropped or replaced since this process opened it with the ID %s: "+
			"restore it, or restart this process, which then names the berth kind accept-table that accepts the new table", o.table.name, o.id)
	case !o.hasTenants.Swap(true):
		ctxlog.From(ctx).Info("the pool reaches several tables, as for tenants, so claims do not check the table's ID", "table", o.table.name)
	}
	return nil
}

// mayChooseTable reports whether code of the application sees the arguments of a statement, or the values of ctx.
func (o *ownTable) mayChooseTable(ctx context.Context) (bool, error) {
	lifetime, cancel := context.WithCancel(valuesWithin(ctx, context.Background()))
	defer cancel()
	var hasHook atomic.Bool
	watched := watchValues(lifetime, ctx, func(key any) any {
		value := ctx.Value(key)
		if value != nil && !isKeyOfDialer(key) {
			hasHook.Store(true)
		}
		return value
	})
	isWrapped, err := sqlpool.Run(watched, o.db, func(c sqlpool.Conn) (bool, error) {
		return !c.IsPlain, c.QueryRow(watched, o.table.selectID).Scan(new(int64))
	})
	return isWrapped || hasHook.Load(), err
}
