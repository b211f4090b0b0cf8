//go:build linux

package database

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// This file tests the groups of a State without options. Neither the application nor the database may notice them.

// defaultGroupStores run even a single claim or write as a group.
var defaultGroupStores = []subject{
	{"OpenPgx", "pgx", onlyGroups(openPgxStore), "berth_state", "value", "", true},
	{"Open", "pgx", onlyGroups(openStore), "berth_state", "value", "", true},
	{"Open", "postgres", onlyGroups(openStore), "berth_state", "value", "", true},
}

func TestDefaultGroups(t *testing.T) {
	runCases(t, defaultGroupStores, map[string]func(*testing.T, *site){
		"shared commits":     testSharedCommits,
		"bad rows":           testBadRows,
		"broken connection":  testBrokenGroup,
		"silent connection":  testSilentGroup,
		"lock timeout":       testLockTimeoutInGroup,
		"opposing processes": testOpposingProcesses,
		"PgBouncer":          testGroupsBehindPgBouncer,
	})
}

const (
	crowd = 40 // so many concurrent calls share statements, if they may

	countCommits = "SELECT count(DISTINCT xmin::text) FROM berth_state WHERE identity LIKE '%/%'"

	auditFunction = `CREATE TABLE audit (xid bigint DEFAULT txid_current());
		CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit DEFAULT VALUES; RETURN NULL; END';`
)

// wantOwnCommits claims and writes new rows, and checks that no two of them share a transaction.
func wantOwnCommits(t *testing.T, site *site, s *state) {
	t.Helper()
	claimAll(t, s, crowd, 7, noItems)
	site.wantRows(t, countCommits, strconv.Itoa(crowd))
	check(t, errors.Join(writeAll(t, s, crowd, 7)...))
	site.wantRows(t, countCommits, strconv.Itoa(crowd))
}

// Each of these lets the database see which rows share a statement, whether it is there at the start or comes later.
func TestDefaultGroups_Tables(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change    string
		isAudited bool
	}{
		"audit trigger":     {auditFunction + "CREATE TRIGGER audit AFTER UPDATE OF value ON berth_state FOR EACH ROW EXECUTE FUNCTION audit()", true},
		"statement trigger": {auditFunction + "CREATE TRIGGER audit BEFORE UPDATE OF value ON berth_state EXECUTE FUNCTION audit()", true},
		"rule":              {"CREATE RULE announce AS ON DELETE TO berth_state DO ALSO NOTIFY deleted", false},
		"row policy":        {"ALTER TABLE berth_state ENABLE ROW LEVEL SECURITY; CREATE POLICY everyone ON berth_state USING (true)", false},
		"child":             {"CREATE TABLE child () INHERITS (berth_state)", false},
		"foreign key":       {"CREATE TABLE orders (cart text REFERENCES berth_state)", false},
		"column default":    {"ALTER TABLE berth_state ADD created timestamptz DEFAULT now()", false},
	} {
		for _, when := range []string{"before", "later"} {
			t.Run(name+"/"+when, func(t *testing.T) {
				site := newSite(t, stores[0])
				s := site.start(t)
				site.exec(t, tt.change)
				if when == "before" {
					s = site.start(t)
				}
				wantOwnCommits(t, site, s)
				if tt.isAudited {
					site.wantRows(t, "SELECT count(*), count(DISTINCT xid) FROM audit", fmt.Sprint(crowd, crowd))
				}
			})
		}
	}
}

func TestDefaultGroups_View(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[0])
	site.start(t)
	site.exec(t, "CREATE VIEW front AS SELECT * FROM berth_state")
	wantOwnCommits(t, site, openWith[[]string](t, site, sqlstate.Options{Table: "front"}))
}

// The statements are already waiting for the migration's lock when the trigger appears.
func TestDefaultGroups_TriggerDuringWrites(t *testing.T) {
	t.Parallel()
	for _, isolation := range []string{"read%20committed", "repeatable%20read"} {
		site := newSite(t, stores[0])
		m := site.machine(t)
		m.source += "&default_transaction_isolation=" + isolation
		s := site.open(t, m)
		claimAll(t, s, crowd, 7, noItems)
		site.exec(t, auditFunction)
		tx, err := site.admin.BeginTx(t.Context(), nil)
		check(t, err)
		_, err = tx.Exec("CREATE TRIGGER audit AFTER UPDATE OF value ON berth_state FOR EACH ROW EXECUTE FUNCTION audit()")
		check(t, err)

		results := make(chan []error, 1)
		go func() { results <- writeAll(t, s, crowd, 7) }()
		proctest.Await(t, "statements that wait", func() bool {
			return len(site.rows(t, "SELECT pid FROM pg_locks WHERE relation = 'berth_state'::regclass AND NOT granted")) > 0
		})
		check(t, tx.Commit())
		check(t, errors.Join(<-results...))
		site.wantRows(t, "SELECT count(*), count(DISTINCT xid) FROM audit", fmt.Sprint(crowd, crowd))
	}
}

func TestDefaultGroups_UnreadableCatalog(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[0])
	name := site.namespace // each database has its own privileges on the catalog
	site.exec(t, "CREATE DATABASE "+name)
	site.exec(t, "CREATE USER "+name)
	m := site.machine(t)
	m.source = strings.Replace(m.source, "/postgres?", "/"+name+"?", 1)
	site.admin = m.db(t)
	site.exec(t, "CREATE SCHEMA AUTHORIZATION "+name)
	m.source = strings.Replace(m.source, "fence@", name+"@", 1)

	running := site.open(t, m)
	site.exec(t, "REVOKE SELECT ON pg_class FROM PUBLIC")
	for _, s := range []*state{running, site.open(t, m)} {
		wantOwnCommits(t, site, s)
		site.exec(t, "DELETE FROM berth_state WHERE identity LIKE '%/%'")
	}
}

func TestNoGroupCommit(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[0])
	wantOwnCommits(t, site, openWith[[]string](t, site, sqlstate.Options{NoGroupCommit: true}))

	_, err := sqlstate.OpenWith[int](t.Context(), site.admin, sqlstate.Options{GroupCommit: true, NoGroupCommit: true})
	if !errors.Is(err, lookupclient.ErrInvalid) {
		t.Errorf("with both options: got %v, want ErrInvalid", err)
	}
}

// The test replaces the default logger, so it cannot be parallel.
func TestDefaultGroups_SaysWhyNot(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged) // the default handler of slog writes there
	wantReason := func(reason string) {
		t.Helper()
		defer logged.Reset()
		lines, want := strings.Count(logged.String(), "share no statements"), min(len(reason), 1)
		if lines != want || !strings.Contains(logged.String(), reason) {
			t.Errorf("got the log %q, want %d lines with %q", &logged, want, reason)
		}
	}
	site := newSite(t, stores[0])
	site.start(t)
	wantReason("")

	_, err := sqlstate.OpenPgx[int](t.Context(), tenantPool{map[any]*pgxpool.Pool{nil: site.machine(t).pool(t)}})
	check(t, err)
	wantReason("wrapped")

	site.exec(t, "ALTER TABLE berth_state ADD updated timestamptz DEFAULT now()")
	wantOwnCommits(t, site, site.start(t))
	wantReason("further column")
	openWith[int](t, site, sqlstate.Options{NoGroupCommit: true})
	wantReason("")
}

type tenantKey struct{}

// useTenantSchema is a hook that chooses the schema by the request.
func useTenantSchema(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, "SET search_path = "+ctx.Value(tenantKey{}).(string))
	return err
}

// tenantPool wraps a pgx pool.
type tenantPool struct{ pools map[any]*pgxpool.Pool }

func (p tenantPool) Exec(ctx context.Context, query string, args ...any) (pgconn.CommandTag, error) {
	return p.pools[ctx.Value(tenantKey{})].Exec(ctx, query, args...)
}

func (p tenantPool) QueryRow(ctx context.Context, query string, args ...any) pgx.Row {
	return p.pools[ctx.Value(tenantKey{})].QueryRow(ctx, query, args...)
}

// tenantConnector opens each connection for the request's tenant.
type tenantConnector struct{ driver.Connector }

func (c tenantConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return conn, useTenantSchema(ctx, conn.(*stdlib.Conn).Conn())
}

// Two tenants have a table without triggers each. Every row must reach the table of its caller's tenant.
func TestDefaultGroups_Tenants(t *testing.T) {
	t.Parallel()
	type opener func(t *testing.T, ctx context.Context, config *pgxpool.Config, tenants []*site) (*state, error)
	newPool := func(t *testing.T, config *pgxpool.Config) *pgxpool.Pool {
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		check(t, err)
		t.Cleanup(pool.Close)
		return pool
	}
	openDB := func(t *testing.T, ctx context.Context, db *sql.DB) (*state, error) {
		t.Cleanup(func() { _ = db.Close() })
		return sqlstate.Open[[]string](ctx, db)
	}
	for name, open := range map[string]opener{
		"PrepareConn": func(t *testing.T, ctx context.Context, config *pgxpool.Config, _ []*site) (*state, error) {
			config.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (bool, error) { return true, useTenantSchema(ctx, conn) }
			return sqlstate.OpenPgx[[]string](ctx, newPool(t, config))
		},
		"a hook that begins later": func(t *testing.T, ctx context.Context, config *pgxpool.Config, _ []*site) (*state, error) {
			var isOpen atomic.Bool
			defer isOpen.Store(true)
			config.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (bool, error) {
				if !isOpen.Load() {
					return true, nil
				}
				return true, useTenantSchema(context.WithoutCancel(ctx), conn)
			}
			return onlyGroups(func(*testing.T, *machine) *state {
				s, err := sqlstate.OpenPgx[[]string](ctx, newPool(t, config))
				check(t, err)
				return s
			})(t, nil), nil
		},
		"a pool for each tenant": func(t *testing.T, ctx context.Context, _ *pgxpool.Config, tenants []*site) (*state, error) {
			pools := map[any]*pgxpool.Pool{}
			for _, tenant := range tenants {
				pools[tenant.namespace] = tenant.machine(t).pool(t)
			}
			return sqlstate.OpenPgx[[]string](ctx, tenantPool{pools})
		},
		"ResetSession": func(t *testing.T, ctx context.Context, config *pgxpool.Config, _ []*site) (*state, error) {
			return openDB(t, ctx, stdlib.OpenDB(*config.ConnConfig,
				stdlib.OptionAfterConnect(useTenantSchema), stdlib.OptionResetSession(useTenantSchema)))
		},
		"Connector": func(t *testing.T, ctx context.Context, config *pgxpool.Config, _ []*site) (*state, error) {
			db := sql.OpenDB(tenantConnector{stdlib.GetConnector(*config.ConnConfig)})
			db.SetMaxIdleConns(-1)
			return openDB(t, ctx, db)
		},
	} {
		t.Run(name, func(t *testing.T) {
			tenants := []*site{newSite(t, stores[0]), newSite(t, stores[0])}
			for _, tenant := range tenants {
				tenant.start(t)
			}
			contextOf := func(key int) context.Context {
				return context.WithValue(t.Context(), tenantKey{}, tenants[key%2].namespace)
			}
			config, err := pgxpool.ParseConfig(tenants[0].machine(t).source)
			check(t, err)
			s, err := open(t, contextOf(0), config, tenants)
			check(t, err)

			check(t, errors.Join(forAll(crowd, func(key int) error {
				if _, err := direct(s).Claim(contextOf(key), cart(key), 7); err != nil {
					return err
				}
				return direct(s).Write(contextOf(key), cart(key), 7, []string{tenants[key%2].namespace})
			})...))
			for _, tenant := range tenants {
				tenant.wantRows(t, "SELECT value, count(*) FROM berth_state WHERE identity LIKE '%/%' GROUP BY 1",
					fmt.Sprintf("[%q] %d", tenant.namespace, crowd/2))
			}
		})
	}
}

// wrappedConnector hides the driver's connections, as a tracer does, or a router that reads the arguments.
type wrappedConnector struct{ driver.Connector }

func (c wrappedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return struct{ *stdlib.Conn }{conn.(*stdlib.Conn)}, nil
}

func TestDefaultGroups_WrappedDriver(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[1])
	config, err := pgx.ParseConfig(site.machine(t).source)
	check(t, err)
	db := sql.OpenDB(wrappedConnector{stdlib.GetConnector(*config)})
	defer db.Close()
	s, err := sqlstate.Open[[]string](t.Context(), db)
	check(t, err)
	wantOwnCommits(t, site, s)
}

// One connection stops responding. Without groups, that would fail one write.
func testSilentGroup(t *testing.T, site *site) {
	m := site.machine(t)
	s := site.open(t, m)
	claimAll(t, s, crowd, 7, noItems)
	var isDropped atomic.Bool
	m.dropAt.Store(new(func(packet []byte) bool {
		return bytes.Count(packet, []byte("first")) > 1 && isDropped.CompareAndSwap(false, true)
	}))
	proctest.Await(t, "a group of several rows", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		check(t, errors.Join(forAll(crowd, func(key int) error { return direct(s).Write(ctx, cart(key), 7, []string{"first"}) })...))
		return isDropped.Load()
	})
	claimAll(t, s, crowd, 8, func(int) string { return "first" })
}

// The application's lock_timeout ends the wait for a locked row, and the other rows do not wait.
func testLockTimeoutInGroup(t *testing.T, site *site) {
	const locked = 3
	m := site.machine(t)
	m.source += "&lock_timeout=200"
	s := site.open(t, m)
	claimAll(t, s, crowd, 7, noItems)
	tx, err := site.admin.BeginTx(t.Context(), nil)
	check(t, err)
	_, err = tx.Exec("SELECT FROM berth_state WHERE identity = 'cart/3' FOR UPDATE")
	check(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	errs := forAll(crowd, func(key int) error { return direct(s).Write(ctx, cart(key), 7, []string{"a"}) })
	if err := errs[locked]; !errors.Is(err, lookupclient.ErrNotWritten) || !strings.Contains(err.Error(), "lock timeout") {
		t.Errorf("got %v, want ErrNotWritten for a lock timeout", err)
	}
	errs[locked] = nil
	check(t, errors.Join(errs...))
}
