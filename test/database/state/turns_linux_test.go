package state

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// startSessions returns a session of each driver in a set, all on one table.
func startSessions(t *testing.T, d databases, set drivers) (sessions []*session) {
	table := newTableName()
	for driver := range driverNames {
		if driver&set != 0 {
			sessions = append(sessions, original.startSubject(t, driver, d).newSession(t, table))
		}
	}
	for _, s := range sessions {
		s.open("").wantSuccess()
	}
	return sessions
}

// Go, Node.js and Python own one row in turn. Each sees all earlier items, and fences the previous owner.
func TestTakeTurns(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	t.Run("postgres", func(t *testing.T) { takeTurns(t, startSessions(t, d, onPostgres)) })
	t.Run("mariadb", func(t *testing.T) { takeTurns(t, startSessions(t, d, onMySQL)) })
}

// The steps of migrate and Go's Schema are the same number.
func TestTakeTurns_Steps(t *testing.T) {
	t.Parallel()
	d := databases{postgres: startPostgres(t)}
	for _, s := range startSessions(t, d, pg|psycopg2) {
		id := placement.Identity{Kind: "cart", Key: s.name}
		s = s.another("two-steps").of("cart/" + id.Key).under(2)
		openInGo := func(schema int) *lookupclient.State[cart] {
			state, err := sqlstate.OpenWith[cart](t.Context(), s.database.DB, sqlstate.Options{Table: s.table, Schema: schema})
			if err != nil {
				t.Fatal(err)
			}
			return state
		}
		older, newer := openInGo(1), openInGo(2)
		if _, err := older.Store.Claim(t.Context(), id, 1); err != nil {
			t.Fatal(err)
		}
		if _, err := older.Store.Write(t.Context(), id, 1, cart{[]any{"a"}}); err != nil {
			t.Fatal(err)
		}
		s.get().wantItems("a", "second")
		if _, err := older.Store.Claim(t.Context(), id, 3); !errors.Is(err, sqlstate.ErrValue) {
			t.Errorf("with schema 1, Go got %v, want ErrValue", err)
		}
		if got, err := newer.Store.Claim(t.Context(), id, 4); err != nil || !reflect.DeepEqual(got.Items, []any{"a", "second"}) {
			t.Errorf("with schema 2, Go has loaded %v and %v, want a and second", got.Items, err)
		}
	}
}

func takeTurns(t *testing.T, sessions []*session) {
	ctx := t.Context()
	id := placement.Identity{Kind: "cart", Key: "Ann's é/😀 + 100%"}
	inGo, err := sqlstate.OpenWith[cart](ctx, sessions[0].database.DB, sqlstate.Options{Table: sessions[0].table})
	if err != nil {
		t.Fatal(err)
	}

	var items []any
	for i, s := range sessions {
		goEpoch := placement.Epoch(2*i + 1)
		s = s.of(id.Kind + "/" + httproute.EscapeKey(id.Key)).under(uint64(goEpoch + 1))

		if got, err := inGo.Store.Claim(ctx, id, goEpoch); err != nil || !reflect.DeepEqual(got.Items, items) {
			t.Fatalf("Go has loaded %v and %v, want %v", got.Items, err, items)
		}
		if i > 0 {
			sessions[i-1].of(s.identity).under(uint64(goEpoch - 1)).add("lost").wantError(newerOwner)
		}
		items = append(items, fmt.Sprint("<Go 😀 ", i, ">"))
		if _, err := inGo.Store.Write(ctx, id, goEpoch, cart{items}); err != nil {
			t.Fatal(err)
		}

		items = append(items, driverNames[s.driver]+" é😀")
		s.add(items[len(items)-1]).wantItems(items...)
		if _, err := inGo.Store.Write(ctx, id, goEpoch, cart{}); err == nil {
			t.Fatalf("Go has written after the claim of %s", driverNames[s.driver])
		}
	}
	if got, err := inGo.Store.Claim(ctx, id, 100); err != nil || !reflect.DeepEqual(got.Items, items) {
		t.Errorf("Go has loaded %v and %v, want %v", got.Items, err, items)
	}
}

// Each library survives a restart of its database, fails its calls meanwhile, and loses nothing.
func TestRestart(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	sessions := startSessions(t, d, all)
	for i, s := range sessions {
		sessions[i] = s.of("cart/" + s.name)
		sessions[i].add("a").wantItems("a")
	}
	d.postgres.stop()
	d.mysql.stop()
	for _, s := range sessions {
		s.add("lost").wantError(databaseFailed)
		s.get().wantError(databaseFailed)
	}
	d.postgres.start()
	d.mysql.start()
	for _, s := range sessions {
		s.awaitRecovery()
		s.add("b").wantItems("a", "b")
		s.wantStored("a", "b")
	}
}
