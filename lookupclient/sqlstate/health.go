package sqlstate

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

const (
	// checkLifetime lets the check's own connection follow a failover.
	checkLifetime = 5 * time.Second
	// fallbackAfter leaves the fallback two of the three seconds that a Service gives its check.
	fallbackAfter = time.Second
	// probeTimeout is the default of State.WriteTimeout.
	probeTimeout = 10 * time.Second
)

// HealthCheck returns a function for the HealthCheck of a Service. It fails if this process cannot write to
// the table of the options, for example because the database is unreachable or read-only. It changes no row.
// A Service needs it only if it has no default check, as with a kind that has Run or Deactivate.
//
// db is the pool of your States; for a pgx pool, pass stdlib.OpenDBFromPool(pool). checks is a second pool
// for the same database, so that the check does not queue behind requests. HealthCheck replaces that pool's
// limits, keeps one connection in it, and replaces that every 5s. If that connection fails or takes a second, the check also tries db,
// and passes if either works. A process therefore stays healthy if only its new connections fail or are slow,
// as after a change of the password, or if the first host of its URL is silent.
//
// The function returns [lookupclient.ErrInvalid] if the options are invalid, or the pools are nil or the same.
func HealthCheck(db, checks *sql.DB, options Options) func(context.Context) error {
	err := options.validate()
	if db == nil || checks == nil || db == checks {
		err = fmt.Errorf("%w: HealthCheck needs two different pools", lookupclient.ErrInvalid)
	}
	if err != nil {
		return func(context.Context) error { return err }
	}
	// With a limit on open connections, database/sql would dial for a waiting check without that check's
	// context. A dial to a dead address could then hold the only place for minutes.
	checks.SetMaxOpenConns(0)
	checks.SetMaxIdleConns(1)
	checks.SetConnMaxLifetime(checkLifetime)
	h := &healthCheck{own: sqlpool.Standard(checks), shared: sqlpool.Standard(db), table: cmp.Or(options.Table, defaultTable)}
	return h.run
}

// healthCheck probes a table through its own connection, and through the application's pool.
type healthCheck struct {
	own, shared *sqlpool.DB
	table       string
	dialect     atomic.Pointer[dialect] // nil until the database has responded

	mu        sync.Mutex
	fallback  *pendingProbe // nil unless one is running
	isManaged bool          // of shared; only the running fallback uses it
}

// pendingProbe is a probe that runs on another goroutine. err is valid once done is closed.
type pendingProbe struct {
	done chan struct{}
	err  error
}

func startProbe(probe func() error) *pendingProbe {
	p := &pendingProbe{done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.err = probe()
	}()
	return p
}

func (h *healthCheck) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	own := startProbe(func() error { return h.probe(ctx, h.own) })
	select {
	case <-own.done: // also once ctx is done
		if own.err == nil || ctx.Err() != nil {
			return own.err
		}
	case <-time.After(fallbackAfter):
	}

	// Either probe may still pass. The own one ends with ctx, but the fallback does not.
	fallback := h.joinFallback()
	select {
	case <-own.done:
		if own.err == nil {
			return nil
		}
		select {
		case <-fallback.done:
		case <-ctx.Done():
			return own.err
		}
	case <-fallback.done:
	}
	if fallback.err == nil {
		return nil
	}
	<-own.done
	return own.err
}

// joinFallback starts a probe through the application's pool, unless one is running. It has as much time as a
// write, and outlasts the check. A pool without a connection could otherwise never open one past a silent host.
func (h *healthCheck) joinFallback() *pendingProbe {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fallback == nil {
		h.fallback = startProbe(func() error {
			defer h.endFallback()
			ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
			defer cancel()
			return h.probeShared(ctx)
		})
	}
	return h.fallback
}

func (h *healthCheck) endFallback() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fallback = nil
}

// probeShared takes the path of a write: it waits for its turn, and makes the pool leave a dead server.
func (h *healthCheck) probeShared(ctx context.Context) error {
	d, err := h.detect(ctx, h.shared)
	if err != nil {
		return err
	}
	if !h.isManaged {
		h.shared.Manage(d.isEmbedded)
		h.isManaged = true
	}
	return h.probe(ctx, h.shared)
}

func (h *healthCheck) probe(ctx context.Context, db *sqlpool.DB) error {
	d, err := h.detect(ctx, db)
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", h.table, err)
	}
	return probeTable(ctx, db, d, h.table)
}

// probeTable runs a statement that changes nothing. Unlike a ping, it fails on a read-only database.
func probeTable(ctx context.Context, db *sqlpool.DB, d *dialect, table string) error {
	if err := db.Exec(ctx, "UPDATE "+d.quote+table+d.quote+" SET epoch = epoch WHERE false"); err != nil {
		return fmt.Errorf("cannot write to %s: %w", table, err)
	}
	return nil
}

func (h *healthCheck) detect(ctx context.Context, db *sqlpool.DB) (*dialect, error) {
	if d := h.dialect.Load(); d != nil {
		return d, nil
	}
	d, err := detect(ctx, db)
	if err == nil {
		h.dialect.Store(d)
	}
	return d, err
}
