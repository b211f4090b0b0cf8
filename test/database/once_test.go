//go:build linux

package database

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// tickets is a value that numbers its sales.
type tickets struct {
	Sold     int
	Receipts sqlstate.Receipts
}

func ticketReceipts(v *tickets) *sqlstate.Receipts { return &v.Receipts }

func sellTicket(v *tickets) (string, error) {
	v.Sold++
	return ticket(v.Sold), nil
}

// ticket has text that a statement or a character set could damage.
func ticket(number int) string { return fmt.Sprint(number, " '\"\\\n\x00😀") }

// office is a member that sells tickets through a Once.
type office struct {
	*host
	t       *testing.T
	tickets *lookupclient.State[tickets]
	once    *sqlstate.Once[tickets, string]
	logs    logLines
	// fault replaces the next write, which it may call.
	fault atomic.Pointer[func(write func() error) error]
}

func newOffice(t *testing.T, site *site, options sqlstate.OnceOptions) *office {
	o := &office{t: t, logs: make(logLines, 1000)}
	o.tickets = openWith[tickets](t, site, sqlstate.Options{GroupCommit: strings.HasSuffix(site.name, "+groups")})
	o.tickets.Store = wrappedStore[tickets]{o.tickets.Store, func(write func() error) error {
		if fault := o.fault.Swap(nil); fault != nil {
			return (*fault)(write)
		}
		return write()
	}}
	o.once = openOnce[string](t, site, o.tickets, options)
	o.host = newLoggingHost(t, o.logs, map[string]lookupclient.Kind{"cart": o.tickets.Kind(lookupclient.Kind{QueueTimeout: time.Minute})})
	return o
}

func openOnce[R any](t *testing.T, site *site, s *lookupclient.State[tickets], options sqlstate.OnceOptions) (once *sqlstate.Once[tickets, R]) {
	var err error
	if site.name == "OpenPgx" {
		once, err = sqlstate.OpenOncePgxWith[R](t.Context(), site.machine(t).pool(t), s, ticketReceipts, options)
	} else {
		once, err = sqlstate.OpenOnceWith[R](t.Context(), site.admin, s, ticketReceipts, options)
	}
	check(t, err)
	return once
}

// inTurn runs a handler of the identity that the other methods use.
func (o *office) inTurn(handler func(context.Context, *lookupclient.Activation)) {
	_, err := o.do(o.t, 1, func(ctx context.Context, a *lookupclient.Activation) error { handler(ctx, a); return nil })
	check(o.t, err)
}

func (o *office) reload() {
	o.inTurn(func(_ context.Context, a *lookupclient.Activation) { a.Stop() })
}

func (o *office) value() (v tickets) {
	var err error
	o.inTurn(func(_ context.Context, a *lookupclient.Activation) { v, err = o.tickets.Get(a) })
	check(o.t, err)
	return v
}

func (o *office) update(user, key string, request any, change func(*tickets) (string, error)) (result string, err error) {
	o.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
		result, err = o.once.Update(ctx, a, user, key, request, change)
	})
	return result, err
}

func (o *office) wantTicket(user, key string, want int) {
	o.t.Helper()
	if got, err := o.update(user, key, "secret request", sellTicket); got != ticket(want) || err != nil {
		o.t.Fatalf("user %q, key %.20q: got %q, %v; want ticket %d", user, key, got, err, want)
	}
}

func (o *office) wantSold(want int) {
	o.t.Helper()
	if got := o.value().Sold; got != want {
		o.t.Fatalf("got %d sales, want %d", got, want)
	}
}

// batch queues a request for each key behind one turn, so that they share a batch.
func (o *office) batch(keys []string) (results []string, _ error) {
	results = make([]string, len(keys))
	errs := make([]error, len(keys))
	var requests sync.WaitGroup
	o.inTurn(func(_ context.Context, a *lookupclient.Activation) {
		for i, key := range keys {
			requests.Go(func() {
				errs[i] = a.Do(o.t.Context(), func(ctx context.Context, a *lookupclient.Activation) (err error) {
					results[i], err = o.once.Batch(ctx, a, "ann", key, "secret request", sellTicket)
					return err
				})
			})
			time.Sleep(100 * time.Microsecond) // which keeps their order, at least in virtual time
		}
	})
	requests.Wait()
	return results, errors.Join(errs...)
}

func (o *office) mustBatch(keys []string) []string {
	o.t.Helper()
	results, err := o.batch(keys)
	check(o.t, err)
	return results
}

func numberedKeys(prefix string, count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// newOnceSite returns a site at which the test's own statements can run beside those of a Once.
func newOnceSite(t *testing.T, sub subject) *site {
	site := newSite(t, sub)
	m := site.machine(t)
	switch site.driver {
	case "sqlite":
		m.source += "?_pragma=synchronous(off)"
		site.admin = m.db(t)
		site.admin.SetMaxOpenConns(1)
	case "mysql":
		m.source += "?group_concat_max_len=1024" // MySQL's default, whereas MariaDB's is 1 MiB
		site.admin = m.db(t)
	}
	return site
}

func TestOnce(t *testing.T) {
	t.Parallel()
	for _, sub := range append(slices.Clone(stores), subject{name: "Open+groups", driver: "pgx"}) {
		t.Run(sub.name+"/"+sub.driver, func(t *testing.T) {
			t.Parallel()
			for name, test := range map[string]func(*testing.T, *site){
				"keys":    testOnceKeys,
				"batches": testOnceBatches,
				"expiry":  testOnceExpiry,
			} {
				t.Run(name, func(t *testing.T) { test(t, newOnceSite(t, sub)) })
			}
		})
	}
}

func testOnceKeys(t *testing.T, site *site) {
	o := newOffice(t, site, sqlstate.OnceOptions{})
	keys := numberedKeys("secret", 20)
	for range 2 {
		for i, key := range keys {
			o.wantTicket("ann", key, i+1)
		}
		o.reload()
	}
	site.wantRows(t, "SELECT count(*) FROM berth_receipts", "16")
	for _, key := range []string{keys[0], keys[19]} { // in the table, and in the value
		if _, err := o.update("ann", key, "another request", sellTicket); !errors.Is(err, sqlstate.ErrKeyReused) {
			t.Errorf("%s: got %v, want ErrKeyReused", key, err)
		}
	}
	o.wantTicket("secret user", "secret0", 21)
	o.wantTicket("anns", "ecret0", 22)
	o.wantTicket("ann", strings.Repeat("\xff", 100_000), 23)
	_, err := o.do(t, "another identity", func(ctx context.Context, a *lookupclient.Activation) error {
		_, err := o.once.Update(ctx, a, "ann", keys[0], "another request", sellTicket)
		return err
	})
	check(t, err)

	stored := fmt.Sprint(site.rows(t, "SELECT * FROM berth_receipts"), site.rows(t, "SELECT value FROM berth_state"))
	if strings.Contains(stored, "secret") {
		t.Errorf("the database has a user, key or request: %s", stored)
	}
}

func testOnceBatches(t *testing.T, site *site) {
	o := newOffice(t, site, sqlstate.OnceOptions{Table: "order"})
	keys := numberedKeys("k", 260) // more than one statement takes
	results := o.mustBatch(slices.Concat(keys, keys[:20]))
	if got, want := results[260:], results[:20]; !slices.Equal(got, want) {
		t.Errorf("simultaneous copies: got %q, want %q", got, want)
	}
	o.reload()
	for range 2 { // the receipts move during the first, after its query
		got := o.mustBatch(append([]string{"new"}, keys...))[1:]
		if want := results[:260]; !slices.Equal(got, want) {
			t.Errorf("repetitions: got %q, want %q", got, want)
		}
	}
	o.wantSold(261)
}

func testOnceExpiry(t *testing.T, site *site) {
	o := newOffice(t, site, sqlstate.OnceOptions{})
	tomorrow := time.Now().Add(24 * time.Hour).Unix()
	for i, key := range numberedKeys("k", 17) {
		o.wantTicket("ann", key, i+1)
	}
	site.wantRows(t, fmt.Sprintf("SELECT count(*) FROM berth_receipts WHERE expires - %d BETWEEN -1 AND 600", tomorrow), "16")

	site.exec(t, `UPDATE berth_receipts SET expires = expires - 86402 WHERE result LIKE '"1 %'`)
	const rest = "', '', '', 1)"
	site.exec(t, "INSERT INTO berth_receipts VALUES "+strings.Join(numberedKeys("('", 1500), rest+", ")+rest)
	o.once = openOnce[string](t, site, o.tickets, sqlstate.OnceOptions{Lifetime: time.Hour}) // its first request sweeps
	o.wantTicket("ann", "k1", 2)
	proctest.Await(t, "the sweep", func() bool { return site.rows(t, "SELECT count(*) FROM berth_receipts")[0] == "15" })
	o.wantTicket("ann", "k1", 2)
	o.wantTicket("ann", "k0", 18)

	o.mustBatch(numberedKeys("short", 14))
	o.wantTicket("ann", "last", 33)
	site.wantRows(t, fmt.Sprintf("SELECT count(*) FROM berth_receipts WHERE expires < %d", time.Now().Unix()+3602), "16")
}

// MariaDB writes a temporary table with a BLOB to a file, which would cost more than the whole request.
func TestOnce_NoTemporaryTableOrLockOnMariaDB(t *testing.T) {
	t.Parallel()
	site := newOnceSite(t, subject{driver: "mysql"})
	site.admin.SetMaxOpenConns(1) // so that the session's counters cover all statements
	o := newOffice(t, site, sqlstate.OnceOptions{})
	o.sellAndMove("old")
	countTables := func(counter string) (n int) {
		check(t, site.admin.QueryRow("SHOW SESSION STATUS LIKE '"+counter+"'").Scan(new(string), &n))
		return n
	}
	locker, err := site.machine(t).db(t).Begin()
	check(t, err)
	defer func() { _ = locker.Rollback() }()
	_, err = locker.Exec("UPDATE berth_receipts SET expires = expires + 1")
	check(t, err)

	for _, tt := range []struct {
		key     string
		ticket  int
		counter string
	}{
		{"new", 21, "Created_tmp_tables"},
		{"old0", 1, "Created_tmp_disk_tables"}, // if GROUP_CONCAT gets a row, it counts as a table in memory
	} {
		before := countTables(tt.counter)
		o.wantTicket("ann", tt.key, tt.ticket)
		if got := countTables(tt.counter) - before; got != 0 {
			t.Errorf("key %s: %s has risen by %d, want 0", tt.key, tt.counter, got)
		}
	}

	before := countTables("Created_tmp_disk_tables")
	o.mustBatch([]string{"old1", "old2", "new1", "new2"}) // one lookup for all
	if got := countTables("Created_tmp_disk_tables") - before; got != 0 {
		t.Errorf("a batch has created %d tables on disk, want 0", got)
	}
}

func TestOnce_ErrorsChangeNothing(t *testing.T) {
	site := newOnceSite(t, subject{driver: "sqlite"})
	o := newOffice(t, site, sqlstate.OnceOptions{})
	once := openOnce[any](t, site, o.tickets, sqlstate.OnceOptions{})
	largest := strings.Repeat("x", sqlstate.ResultBytesMax-len(`""`))
	errSoldOut := errors.New("sold out")
	for i, tt := range []struct {
		key             string
		request, result any
		err, want       error
	}{
		{want: sqlstate.ErrEmptyKey},
		{key: "k", request: math.NaN(), want: lookupclient.ErrInvalid},
		{key: "k", request: struct{ amount int }{1}, want: lookupclient.ErrInvalid},
		{key: "k", result: largest + "x", want: sqlstate.ErrValue},
		{key: "k", result: struct{ number int }{1}, want: sqlstate.ErrValue},
		{key: "k", result: json.RawMessage("\"\xff\""), want: sqlstate.ErrValue},
		{key: "k", err: errSoldOut, want: errSoldOut},
		{key: "k", result: largest},
	} {
		o.wantSold(0)
		o.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
			change := func(v *tickets) (any, error) { v.Sold++; return tt.result, tt.err }
			if _, err := once.Batch(ctx, a, "ann", tt.key, tt.request, change); !errors.Is(err, tt.want) {
				t.Errorf("case %d: got %v, want %v", i, err, tt.want)
			}
		})
	}
	o.wantSold(1)
}

func TestOpenOnce_Rejects(t *testing.T) {
	type hidden struct {
		Sold     int
		receipts sqlstate.Receipts
	}
	site := newOnceSite(t, subject{driver: "sqlite"})
	s := openWith[hidden](t, site, sqlstate.Options{})
	field := func(v *hidden) *sqlstate.Receipts { return &v.receipts }
	for options, want := range map[sqlstate.OnceOptions]error{
		{}:              sqlstate.ErrValue,
		{Table: "a; b"}: lookupclient.ErrInvalid,
		{Lifetime: 24}:  lookupclient.ErrInvalid,
	} {
		if _, err := sqlstate.OpenOnceWith[int](t.Context(), site.admin, s, field, options); !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", options, err, want)
		}
	}
	site.wantRows(t, "SELECT name FROM sqlite_master WHERE type = 'table'", "berth_state")
}

func TestOnce_Deletion(t *testing.T) {
	o := newOffice(t, newOnceSite(t, subject{driver: "sqlite"}), sqlstate.OnceOptions{})
	for i, key := range numberedKeys("k", 17) {
		o.wantTicket("ann", key, i+1)
	}
	_, err := o.update("ann", "reset", nil, func(v *tickets) (string, error) { *v = tickets{}; return "", nil })
	check(t, err)
	o.wantTicket("ann", "k16", 17)

	_, err = o.do(t, 1, o.tickets.Delete)
	check(t, err)
	o.wantTicket("ann", "k15", 16)
	o.reload()
	o.wantTicket("ann", "k16", 17)
	o.wantSold(0)
}

// A write that is not made by the Once may replace the whole value. A retry must still be recognized.
func TestOnce_ReplacedValueKeepsReceipts(t *testing.T) {
	type state = *lookupclient.State[tickets]
	for name, replace := range map[string]func(context.Context, *lookupclient.Activation, state, tickets) error{
		"Set": func(ctx context.Context, a *lookupclient.Activation, s state, next tickets) error {
			return s.Set(ctx, a, next)
		},
		"Update": func(ctx context.Context, a *lookupclient.Activation, s state, next tickets) error {
			_, err := s.Update(ctx, a, func(v *tickets) error { *v = next; return nil })
			return err
		},
		"Change": func(ctx context.Context, a *lookupclient.Activation, s state, next tickets) error {
			_, err := s.Change(ctx, a, func(v *tickets, _ *lookupclient.Key) error { *v = next; return nil })
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			site := newOnceSite(t, subject{driver: "sqlite"})
			o := newOffice(t, site, sqlstate.OnceOptions{})
			o.wantTicket("ann", "first", 1)
			earlier := o.value()
			o.wantTicket("ann", "second", 2)
			for _, next := range []tickets{earlier, {Sold: 5}, {}} {
				_, err := o.do(t, 1, func(ctx context.Context, a *lookupclient.Activation) error { return replace(ctx, a, o.tickets, next) })
				check(t, err)
				o.reload()
				o.wantTicket("ann", "first", 1)
				o.wantTicket("ann", "second", 2)
				o.wantSold(next.Sold)
			}
			site.wantRows(t, "SELECT count(*) FROM berth_state WHERE identity LIKE '%/%' AND value IS NOT NULL", "0") // for a purge
		})
	}
}

// A program may make its value only when it needs one, so that its function for the field panics until then.
func TestOnce_ValueWithoutPlaceForReceipts(t *testing.T) {
	site := newOnceSite(t, subject{driver: "sqlite"})
	s := openWith[*tickets](t, site, sqlstate.Options{})
	once, err := sqlstate.OpenOnce[string](t.Context(), site.admin, s, func(v **tickets) *sqlstate.Receipts { return &(*v).Receipts })
	check(t, err)
	h := newLoggingHost(t, make(logLines, 1000), map[string]lookupclient.Kind{"cart": s.Kind(lookupclient.Kind{})})
	_, err = h.do(t, 1, func(ctx context.Context, a *lookupclient.Activation) error {
		for _, sold := range []int{0, 5} {
			if err := s.Set(ctx, a, &tickets{Sold: sold}); err != nil {
				return err
			}
			got, err := once.Update(ctx, a, "ann", "first", nil, func(v **tickets) (string, error) { return sellTicket(*v) })
			if got != ticket(1) || err != nil {
				t.Errorf("after a value with %d sales: got %q, %v; want ticket 1", sold, got, err)
			}
		}
		return s.Set(ctx, a, nil)
	})
	check(t, err)
}
