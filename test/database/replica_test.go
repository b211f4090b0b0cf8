//go:build linux

package database

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// splitter is a driver that sends some statements to a replica, as Pgpool-II and ProxySQL do.
type splitter struct {
	driver           driver.Driver
	primary, replica string // data source names
	isRead           func(query string) bool
}

func isSelect(query string) bool {
	return strings.HasPrefix(query, "SELECT") || strings.HasPrefix(query, "WITH")
}

// isPlainSelect is the usual rule of such proxies.
func isPlainSelect(query string) bool {
	return isSelect(query) && !strings.HasSuffix(query, "FOR UPDATE")
}

func (s splitter) Driver() driver.Driver { return s.driver }

func (s splitter) Connect(context.Context) (driver.Conn, error) {
	primary, err := s.driver.Open(s.primary)
	if err != nil {
		return nil, err
	}
	replica, err := s.driver.Open(s.replica)
	if err != nil {
		return nil, errors.Join(err, primary.Close())
	}
	return splitConn{primary, replica, s.isRead}, nil
}

type splitConn struct {
	driver.Conn // to the primary
	replica     driver.Conn
	isRead      func(query string) bool
}

func (c splitConn) Prepare(query string) (driver.Stmt, error) {
	if c.isRead(query) {
		return c.replica.Prepare(query)
	}
	return c.Conn.Prepare(query)
}

func (c splitConn) Close() error { return errors.Join(c.Conn.Close(), c.replica.Close()) }

// startLaggingStandby returns the socket of a PostgreSQL standby that applies no further change.
func startLaggingStandby(t *testing.T, site *site) (socket string) {
	socket = startStandby(t, "lagging-"+site.namespace)
	db := site.machineAt(t, socket).db(t)
	proctest.Await(t, "the standby", func() bool { return db.Ping() == nil })
	_, err := db.Exec("SELECT pg_wal_replay_pause()")
	check(t, err)
	proctest.Await(t, "the pause", func() (isPaused bool) {
		check(t, db.QueryRow("SELECT pg_get_wal_replay_pause_state() = 'paused'").Scan(&isPaused))
		return isPaused
	})
	return socket
}

// startMariaDBCopy returns the socket of a read-only server with the site's present rows.
func startMariaDBCopy(t *testing.T, site *site) (socket string) {
	server := startFaultServer(t, true)
	server.admin.SetMaxOpenConns(1)
	check(t, server.exec("CREATE SCHEMA "+site.namespace, "USE "+site.namespace))
	for table, values := range map[string]string{
		"berth_state":    "QUOTE(identity), epoch, version, QUOTE(value)",
		"berth_receipts": "QUOTE(id), QUOTE(request), QUOTE(result), expires",
	} {
		check(t, server.exec(strings.TrimPrefix(site.rows(t, "SHOW CREATE TABLE "+table)[0], table)))
		for _, row := range site.rows(t, "SELECT CONCAT_WS(',', "+values+") FROM "+table) {
			check(t, server.exec("INSERT INTO "+table+" VALUES ("+row+")"))
		}
	}
	// Without accounts, each session may ignore read_only, so the second setting enforces it.
	check(t, server.exec("SET GLOBAL read_only = ON, GLOBAL tx_read_only = ON"))
	return server.socket
}

func (s *site) machineAt(t *testing.T, socket string) *machine {
	m := s.machine(t)
	m.socket.Store(&socket)
	return m
}

// This test is not parallel, so that the standby has little to copy.
func TestLaggingReplica(t *testing.T) {
	t.Run("postgres", func(t *testing.T) { testLaggingReplica(t, "postgres", startLaggingStandby) })
	t.Run("mysql", func(t *testing.T) { testLaggingReplica(t, "mysql", startMariaDBCopy) })
}

func testLaggingReplica(t *testing.T, driverName string, startReplica func(*testing.T, *site) string) {
	site := newOnceSite(t, subject{driver: driverName})
	o := newOffice(t, site, sqlstate.OnceOptions{})
	o.sellAndMove("old")
	replica := startReplica(t, site)
	o.sellAndMove("new")
	const firstOld, firstNew, sold = 1, 21, 40

	split := func(isRead func(string) bool) *sql.DB {
		db := sql.OpenDB(splitter{site.admin.Driver(), site.machine(t).source, site.machineAt(t, replica).source, isRead})
		t.Cleanup(func() { _ = db.Close() })
		return db
	}
	useReceiptsIn := func(db *sql.DB) {
		var err error
		o.once, err = sqlstate.OpenOnce[string](t.Context(), db, o.tickets, ticketReceipts)
		check(t, err)
	}

	// A proxy sends the lookup to the primary.
	useReceiptsIn(split(isPlainSelect))
	o.wantTicket("ann", "new0", firstNew)

	// If the lookup reaches the replica, only the receipts that it finds count.
	direct := site.machineAt(t, replica)
	for _, db := range []*sql.DB{split(isSelect), direct.db(t)} {
		useReceiptsIn(db)
		o.wantTicket("ann", "old0", firstOld)
		results, err := o.batch([]string{"new0", "old0"})
		if want := []string{"", ticket(firstOld)}; !slices.Equal(results, want) || !errors.Is(err, lookupclient.ErrNotWritten) {
			t.Errorf("at the replica: got %q, %v; want %q, ErrNotWritten", results, err, want)
		}
	}

	// The address moves to the primary. The pool must follow, although it sends no write.
	direct.socket.Store(site.machine(t).socket.Load())
	proctest.Await(t, "a connection to the primary", func() bool {
		_, err := o.batch([]string{"new0"})
		return err == nil
	})
	o.wantSold(sold)

	// The advice for a StaleError, to restore the cluster, would be wrong for an outdated load.
	state, err := sqlstate.Open[tickets](t.Context(), split(isPlainSelect))
	check(t, err)
	if v, err := state.Store.Claim(t.Context(), cart(1), fence.TokenMaxSQL); err == nil || isStale(err) {
		t.Errorf("a load from the replica: got %d sales, %v; want an error that is no StaleError", v.Sold, err)
	}
}
