package sqlstate

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

const (
	// serverConnections is how many statements may be in flight on a pool without a limit. By default,
	// database/sql opens connections until the server rejects them.
	serverConnections = 16
	// abandonedMax is how many more may still run in the driver after their contexts have ended.
	abandonedMax = 256
	// idleTimeout returns the connections of a burst to the server, which other processes share.
	idleTimeout = time.Minute
	// discardTimeout limits the check that a driver may make before it hands out an idle connection.
	discardTimeout = time.Second
)

// pool is what all States of one *sql.DB share. A nil pool limits nothing.
//
// It limits the statements itself, and does not call SetMaxOpenConns. That would also limit the
// application's own transactions, and connections that hang in the driver would use the limit up.
type pool struct {
	slots      chan struct{} // has an element for each statement in flight; nil means no limit
	abandoned  chan struct{} // has an element for each statement that has given up its slot
	isEmbedded bool          // the database has no server
	discarding atomic.Bool
}

// pools does not keep a *sql.DB from being collected.
var pools = struct {
	sync.Mutex
	byDB map[weak.Pointer[sql.DB]]*pool
}{byDB: map[weak.Pointer[sql.DB]]*pool{}}

// poolOf returns the pool of db.
func poolOf(db *sql.DB, isEmbedded bool) *pool {
	pools.Lock()
	defer pools.Unlock()
	key := weak.Make(db)
	if pools.byDB[key] == nil {
		pools.byDB[key] = newPool(db, isEmbedded)
		runtime.AddCleanup(db, deletePool, key)
	}
	return pools.byDB[key]
}

func deletePool(key weak.Pointer[sql.DB]) {
	pools.Lock()
	defer pools.Unlock()
	delete(pools.byDB, key)
}

func newPool(db *sql.DB, isEmbedded bool) *pool {
	p := &pool{isEmbedded: isEmbedded}
	switch limit := db.Stats().MaxOpenConnections; {
	case isEmbedded && limit == 0:
		// SQLite has one writer. Its connections stay as they are: one may hold a database in memory.
		p.slots = make(chan struct{}, 1)
	case isEmbedded:
	case limit == 0:
		p.slots = make(chan struct{}, serverConnections)
		p.abandoned = make(chan struct{}, abandonedMax)
		keepIdle(db, serverConnections)
	default:
		keepIdle(db, limit)
	}
	return p
}

// keepIdle makes db reuse n connections instead of two, unless the application has chosen a number.
func keepIdle(db *sql.DB, n int) {
	if !isUnset(db, "maxIdleCount") {
		return
	}
	db.SetMaxIdleConns(n)
	if isUnset(db, "maxIdleTime") {
		db.SetConnMaxIdleTime(idleTimeout)
	}
}

// isUnset reports whether a setting of db has its default. database/sql has no getters for these. If
// a version of Go lacks the field, the setting counts as made, and stays.
func isUnset(db *sql.DB, field string) bool {
	v := reflect.ValueOf(db).Elem().FieldByName(field)
	return v.IsValid() && v.IsZero()
}

// discardIdle closes the idle connections of db in the background, after a statement has timed out.
// If a failover has left them all unresponsive, each would otherwise cost another timeout.
func (p *pool) discardIdle(db *sql.DB) {
	if p == nil || p.isEmbedded || !p.discarding.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer p.discarding.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), discardTimeout)
		defer cancel()
		var discards sync.WaitGroup
		for range db.Stats().Idle {
			discards.Go(func() {
				if conn, err := db.Conn(ctx); err == nil {
					_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // which closes it
				}
			})
		}
		discards.Wait()
	}()
}

// slot is the permission to run one statement. A nil slot needs no release.
type slot struct {
	pool *pool

	mu     sync.Mutex
	heldIn chan struct{} // pool.slots, pool.abandoned, or nil after the release
}

// acquire waits for a slot.
func (p *pool) acquire(ctx context.Context) (*slot, error) {
	if p == nil || p.slots == nil {
		return nil, nil
	}
	select {
	case p.slots <- struct{}{}:
		return &slot{pool: p, heldIn: p.slots}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// release records that the driver has returned.
func (s *slot) release() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	<-s.heldIn
	s.heldIn = nil
}

// abandon frees the slot although the driver may not have returned, unless too many statements have
// done so.
func (s *slot) abandon() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heldIn == nil {
		return
	}
	select {
	case s.pool.abandoned <- struct{}{}:
		<-s.heldIn
		s.heldIn = s.pool.abandoned
	default:
	}
}
