//go:build linux

package database

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// TestReleases checks several releases and applications in one database, and docs/database.md.
func TestReleases(t *testing.T) {
	runCases(t, stores, map[string]func(*testing.T, *site){
		"rollback":        testRollback,
		"tables":          testTables,
		"old values":      testOldValues,
		"view":            testView,
		"purge":           testPurge,
		"purge receivers": testPurgeOfReceivers,
	})
}

func openWith[T any](t *testing.T, site *site, options sqlstate.Options) (s *lookupclient.State[T]) {
	t.Helper()
	var err error
	if site.name == "OpenPgx" {
		s, err = sqlstate.OpenPgxWith[T](t.Context(), site.machine(t).pool(t), options)
	} else {
		s, err = sqlstate.OpenWith[T](t.Context(), site.admin, options)
	}
	check(t, err)
	return s
}

// rows returns the rows of a query, with spaces between their columns.
func (s *site) rows(t *testing.T, query string) (list []string) {
	t.Helper()
	rows, err := s.admin.Query(query)
	check(t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	check(t, err)
	for rows.Next() {
		texts, targets := make([]string, len(columns)), make([]any, len(columns))
		for i := range texts {
			targets[i] = &texts[i]
		}
		check(t, rows.Scan(targets...))
		list = append(list, strings.Join(texts, " "))
	}
	check(t, rows.Err())
	slices.Sort(list)
	return list
}

func (s *site) wantRows(t *testing.T, query string, want ...string) {
	t.Helper()
	if got := s.rows(t, query); !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

func testRollback(t *testing.T, site *site) {
	var releases []*state
	for _, schema := range []int{0, 2, 10} {
		releases = append(releases, openWith[[]string](t, site, sqlstate.Options{Schema: schema}))
	}
	claim(t, releases[0], 1, 1, "")
	check(t, write(t, releases[0], 1, 1, "a"))
	site.wantRows(t, "SELECT value FROM berth_state WHERE identity = 'cart/1'", `["a"]`) // as 0.5.0 reads and writes it
	claim(t, releases[2], 1, 2, "a")
	check(t, write(t, releases[2], 1, 2, "a", "b"))
	for i, older := range releases[:2] {
		if _, err := direct(older).Claim(t.Context(), cart(1), placement.Epoch(3+i)); !errors.Is(err, sqlstate.ErrValue) || !strings.Contains(err.Error(), "schema 10") {
			t.Errorf("got %v, want ErrValue with the schema", err)
		}
	}
	if stored := site.rows(t, "SELECT value FROM berth_state WHERE identity = 'cart/1'")[0]; json.Valid([]byte(stored)) {
		t.Errorf("0.5.0 would load and overwrite %s", stored)
	}
	claim(t, releases[2], 1, 5, "a b")
	check(t, write(t, releases[2], 1, 5))
	claim(t, releases[0], 1, 6, "") // a deleted value has nothing to lose
}

func testTables(t *testing.T, site *site) {
	shop, err := openShopCarts(t.Context(), site.admin)
	check(t, err)
	applications := []*state{shop, site.start(t)}
	for _, name := range []string{"order", "excluded_berth_state", strings.Repeat("x", 63)} {
		applications = append(applications, openWith[[]string](t, site, sqlstate.Options{Table: name}))
	}
	for i, s := range applications {
		claim(t, s, 1, 7, "")
		check(t, write(t, s, 1, 7, fmt.Sprint(i)))
	}
	for i, s := range applications {
		claim(t, s, 1, 8, fmt.Sprint(i))
	}
	for _, options := range []sqlstate.Options{{Table: "a b"}, {Table: `a"`}, {Table: "Shop"}, {Table: "1"}, {Table: strings.Repeat("x", 64)}, {Schema: -1}} {
		if _, err := sqlstate.OpenWith[int](t.Context(), site.admin, options); !errors.Is(err, lookupclient.ErrInvalid) {
			t.Errorf("%+v: got %v, want ErrInvalid", options, err)
		}
	}
}

// manualBlock returns the code block of docs/database.md that begins with a text.
func manualBlock(t *testing.T, beginning string) string {
	t.Helper()
	_, rest, found := strings.Cut(text("../../docs/database.md")+text("../../docs/restore-database.md"), "\n"+beginning)
	if !found {
		t.Fatalf("the manual has no block that begins with %q", beginning)
	}
	block, _, _ := strings.Cut(rest, "\n```")
	return beginning + block
}

// claimAndWrite gives an identity a new owner, which writes a value.
func claimAndWrite[T any](t *testing.T, s *lookupclient.State[T], id placement.Identity, epoch placement.Epoch, v T) {
	t.Helper()
	_, err := direct(s).Claim(t.Context(), id, epoch)
	check(t, errors.Join(err, direct(s).Write(t.Context(), id, epoch, v)))
}

func testOldValues(t *testing.T, site *site) {
	claimAndWrite(t, openWith[[]string](t, site, sqlstate.Options{}), cart(1), 7, []string{"tea"})
	site.wantRows(t, manualBlock(t, "-- Values before"), "cart/1")
	claimAndWrite(t, openWith[[]string](t, site, sqlstate.Options{Schema: 1}), cart(1), 8, []string{"tea"})
	site.wantRows(t, manualBlock(t, "-- Values before"))
}

// The view must give valid JSON for each form of a row, and omit the rows without a value.
func testView(t *testing.T, site *site) {
	type order struct {
		Status  string   `json:"status"`
		Product string   `json:"product"`
		Notes   []string `json:"notes"`
	}
	orders := openWith[order](t, site, sqlstate.Options{Schema: 12})
	for key, v := range map[string]order{
		"schema":  {Status: "paid", Product: "Zoë"},
		"nul":     {Status: "paid", Product: `\u0000`, Notes: []string{"a\x00\x00", "\\\x00"}},
		"unpaid":  {Status: "reserved", Product: "tea"},
		"deleted": {},
	} {
		claimAndWrite(t, orders, placement.Identity{Kind: "order", Key: key}, 7, v)
	}
	const jobsLine = `j{"jobs":[],"receipts":[],"floor":1}` + "\n"
	for identity, column := range map[string]string{
		"order/plain":       `{"status":"paid","product":"v1:"}`,
		"order/jobs":        jobsLine + `{"status":"paid","product":"tea"}`,
		"order/both":        jobsLine + `v2:{"status":"paid","product":"milk"}`,
		"order/only-jobs":   jobsLine,
		"cart/1":            `{"status":"paid","product":"fig"}`,
		"berth-sweep-order": "not JSON",
	} {
		site.exec(t, "INSERT INTO berth_state VALUES ('"+identity+"', 1, 1, '"+column+"')")
	}

	view, query := "PostgreSQL", "PostgreSQL"
	switch site.driver {
	case "mysql":
		view, query = "MySQL", "MySQL"
	case "sqlite":
		view = "SQLite"
	}
	site.exec(t, manualBlock(t, "-- A view for "+view))
	site.wantRows(t, "SELECT identity FROM berth_values",
		"cart/1", "order/both", "order/jobs", "order/nul", "order/plain", "order/schema", "order/unpaid")
	paidOrders := manualBlock(t, "-- Paid orders in "+query)
	want := []string{"order/both milk", "order/jobs tea", `order/nul \u0000`, "order/plain v1:", "order/schema Zoë"}
	site.wantRows(t, paidOrders, want...)

	// Without a condition on the kind, the database must still not parse the rows that the view omits.
	allKinds := strings.Replace(paidOrders, "identity LIKE 'order/%' AND ", "", 1)
	site.wantRows(t, allKinds, append([]string{"cart/1 fig"}, want...)...)
}

func testPurge(t *testing.T, site *site) {
	h := newHost(t, site.start(t))
	read := func(context.Context, *lookupclient.Activation) error { return nil }
	_, addErr := h.add(t, "stored", "a")
	_, readErr := h.do(t, "empty", read)
	largest := site.rows(t, manualBlock(t, "-- The largest epoch"))[0]
	_, recentErr := h.do(t, "recent", read)
	check(t, errors.Join(addErr, readErr, recentErr))
	site.exec(t, strings.Replace(manualBlock(t, "-- Purge"), "57344", largest, 1))
	site.wantRows(t, "SELECT identity FROM berth_state", "berth-table-id", "cart/recent", "cart/stored")
	if _, err := h.add(t, "empty", "a"); !errors.Is(err, lookupclient.ErrNotWritten) {
		t.Errorf("the first write after the purge: got %v, want ErrNotWritten", err)
	}
	epoch, err := h.add(t, "empty", "b")
	check(t, err)
	claim(t, h.carts, "empty", epoch, "b")
}

// The purge runs in a transaction, so it keeps its locks for as long as it would on a large table.
func TestPurge(t *testing.T) {
	// SQLite has one writer at a time.
	servers := slices.DeleteFunc(slices.Clone(stores), func(s subject) bool { return s.driver == "sqlite" })
	runCases(t, servers, map[string]func(*testing.T, *site){"beside writes": testPurgeBesideWrites})
}

func testPurgeBesideWrites(t *testing.T, site *site) {
	h := newHost(t, site.start(t))
	_, err := h.add(t, "stored", "a")
	check(t, err)
	operator, err := site.admin.Conn(t.Context())
	check(t, err)
	defer operator.Close()
	run := func(statement string) {
		_, err := operator.ExecContext(t.Context(), statement)
		check(t, err)
	}
	if site.driver == "mysql" {
		run(manualBlock(t, "-- Before a purge"))
	}
	run("BEGIN")
	defer run("ROLLBACK")
	run(manualBlock(t, "-- Purge"))
	run(manualBlock(t, "-- Purge the deleted receivers"))
	if _, err := h.add(t, "stored", "b"); err != nil {
		t.Errorf("a write during the purge: %v", err)
	}
}

// Only a row that has nothing but an old floor may go.
func testPurgeOfReceivers(t *testing.T, site *site) {
	openWith[[]string](t, site, sqlstate.Options{})
	const noted = 1799000000000 // as in the manual
	floorOnly := func(floor int64) string {
		header, _ := new(jobrow.Header).Receive(jobrow.Delivery{IsForget: true, Messages: []jobrow.Entry{{Stamp: floor}}}, nil)
		return "j" + header.Encode() + "\n"
	}
	old := floorOnly(noted - 1)
	site.exec(t, "INSERT INTO berth_state VALUES ('cart/purged', 57344, 1, '"+old+"'), ('cart/claimed', 57345, 1, '"+old+"')")
	for key, column := range map[string]string{
		"recent":  floorOnly(noted + 1),
		"receipt": strings.Replace(old, `"receipts":[]`, `"receipts":["1-a"]`, 1),
		"job":     strings.Replace(old, `"jobs":[]`, `"jobs":[{"t":"1-a","name":"work","at":5}]`, 1),
		"number":  old + "1",
		"object":  old + "{}",
		"array":   old + "[{}]",
		"plain":   `["a"]`,
	} {
		site.exec(t, "INSERT INTO berth_state VALUES ('cart/"+key+"', 1, 1, '"+column+"')")
	}
	site.exec(t, manualBlock(t, "-- Purge the deleted receivers"))
	site.wantRows(t, "SELECT identity FROM berth_state WHERE identity LIKE 'cart/%'",
		"cart/array", "cart/claimed", "cart/job", "cart/number", "cart/object", "cart/plain", "cart/receipt", "cart/recent")
}

// logLines collects what a member logs.
type logLines chan string

func (l logLines) Write(p []byte) (int, error) {
	select {
	case l <- string(p):
	default:
	}
	return len(p), nil
}

// with removes all lines, and returns those that have a text.
func (l logLines) with(text string) (lines []string) {
	for len(l) > 0 {
		if line := <-l; strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

// newLoggingHost returns a member that writes its log to logs.
func newLoggingHost(t *testing.T, logs logLines, kinds map[string]lookupclient.Kind) *host {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	config := cluster.Config("m")
	config.Logger = slog.New(slog.NewTextHandler(logs, nil))
	client, err := lookupclient.Open(config)
	check(t, err)
	t.Cleanup(func() { client.Close() })
	member, err := client.Join(t.Context(), lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: kinds, Now: cluster.Now})
	check(t, err)
	t.Cleanup(func() { member.Close() })
	return &host{client: client, member: member}
}

func TestReleases_UnknownFieldsAreNotErased(t *testing.T) {
	t.Parallel()
	type oldShow struct{ Sold int }
	type newShow struct {
		Sold     int
		Waitlist []string
		Opens    time.Time
	}
	site := newSite(t, subject{driver: "sqlite"})
	for key, v := range []newShow{{Sold: 1}, {Sold: 1, Waitlist: []string{"ann"}}} {
		_, err := roundTrip(t.Context(), site, key, v)
		check(t, err)
	}

	older := openWith[oldShow](t, site, sqlstate.Options{}).Store
	if v, err := older.Claim(t.Context(), cart(0), 9); v.Sold != 1 || err != nil {
		t.Errorf("empty new fields: got %v, %v; want the value", v, err)
	}
	if _, err := older.Claim(t.Context(), cart(1), 9); !errors.Is(err, sqlstate.ErrValue) || !strings.Contains(err.Error(), "Waitlist") {
		t.Errorf("data in a new field: got %v, want ErrValue with its name", err)
	}
	dropping := openWith[oldShow](t, site, sqlstate.Options{Schema: 1}).Store
	if v, err := dropping.Claim(t.Context(), cart(1), 10); v.Sold != 1 || err != nil {
		t.Errorf("a higher schema: got %v, %v; want the value", v, err)
	}
}
