//go:build linux

package database

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// This file tests tables that a migration has laid out differently than sqlstate would.

// sellAndMove sells 20 tickets. Afterwards, the first receipts are only in the table.
func (o *office) sellAndMove(prefix string) {
	o.t.Helper()
	o.reload() // an activation waits for its first move
	before := o.value().Sold
	for i, key := range numberedKeys(prefix, 20) {
		o.wantTicket("ann", key, before+i+1)
	}
}

// partition gives a table four hash partitions.
func (s *site) partition(t *testing.T, table, key string) {
	if s.driver == "mysql" {
		s.exec(t, "ALTER TABLE "+table+" PARTITION BY KEY ("+key+") PARTITIONS 4")
		return
	}
	s.exec(t, "ALTER TABLE "+table+" RENAME TO plain")
	s.exec(t, "CREATE TABLE "+table+" (LIKE plain INCLUDING ALL) PARTITION BY HASH ("+key+")")
	for i := range 4 {
		s.exec(t, fmt.Sprintf("CREATE TABLE %[1]s_%[2]d PARTITION OF %[1]s FOR VALUES WITH (MODULUS 4, REMAINDER %[2]d)", table, i))
	}
	s.exec(t, "INSERT INTO "+table+" SELECT * FROM plain; DROP TABLE plain")
}

func TestLayout_Partitions(t *testing.T) {
	subjects := []subject{groupStores[0], {name: "Open", driver: "mysql", open: openStore}}
	runCases(t, subjects, map[string]func(*testing.T, *site){
		"values": func(t *testing.T, site *site) {
			s := site.start(t)
			site.partition(t, "berth_state", "identity")
			storeAndLoad(t, s, 40)
		},
		"receipts": testSweepOfPartitions,
	})
}

func testSweepOfPartitions(t *testing.T, site *site) {
	o := newOffice(t, site, sqlstate.OnceOptions{})
	site.partition(t, "berth_receipts", "id")
	o.sellAndMove("k")
	// The partitions differ in size, so some of these get the position of a live receipt in another.
	const rest = "', '', '', 1)"
	site.exec(t, "INSERT INTO berth_receipts VALUES "+strings.Join(numberedKeys("('", 100), rest+", ")+rest)

	o.once = openOnce[string](t, site, o.tickets, sqlstate.OnceOptions{}) // its first request sweeps
	o.wantTicket("ann", "k19", 20)
	proctest.Await(t, "the sweep", func() bool { return site.rows(t, "SELECT id FROM berth_receipts WHERE expires = 1") == nil })
	for i := range 20 {
		o.wantTicket("ann", fmt.Sprint("k", i), i+1)
	}
}

// A lookup is no write: it needs no other privilege, fires no trigger, and waits for no writer.
func TestLayout_LookupLocksNothing(t *testing.T) {
	locks := map[string]string{
		"pgx":   "LOCK TABLE berth_receipts IN EXCLUSIVE MODE",
		"mysql": "DELETE FROM berth_receipts",
	}
	for driverName, lock := range locks {
		site := newOnceSite(t, subject{driver: driverName})
		o := newOffice(t, site, sqlstate.OnceOptions{})
		o.sellAndMove("k")
		tx, err := site.admin.BeginTx(t.Context(), nil)
		check(t, err)
		_, err = tx.Exec(lock)
		check(t, err)
		o.wantTicket("ann", "k0", 1)
		o.wantTicket("ann", "new", 21)
	}
}

// A plan that suits a small table must not stay in use while the table grows.
func TestLayout_LookupKeepsNoPlan(t *testing.T) {
	site := newOnceSite(t, subject{driver: "pgx"})
	site.admin.SetMaxOpenConns(1) // prepared statements belong to a session
	o := newOffice(t, site, sqlstate.OnceOptions{})
	o.sellAndMove("k")
	site.exec(t, "ANALYZE berth_receipts")
	for round := range 8 {
		o.mustBatch(numberedKeys(fmt.Sprint(round, "-"), 100))
	}
	site.wantRows(t, "SELECT generic_plans FROM pg_prepared_statements WHERE statement ~ 'string[_]agg'", "0")
}

func TestLayout_JSONBSharesCommits(t *testing.T) {
	const keys = 100
	site := newSite(t, groupStores[0])
	site.exec(t, "CREATE TABLE berth_state (identity text PRIMARY KEY, epoch bigint, version bigint, value jsonb)")
	s := site.start(t)
	claimAll(t, s, keys, 7, noItems)
	check(t, errors.Join(forAll(keys, func(key int) error { return write(t, s, key, 7, strconv.Itoa(key)) })...))
	site.wantRows(t, "SELECT count(DISTINCT xmin::text) < count(*) FROM berth_state", "true")
	claimAll(t, s, keys, 8, strconv.Itoa)
}
