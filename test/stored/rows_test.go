package stored

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// This file reads the rows that ../compat/testdata/state/rows.go has written.

// load claims the row of KIND/7 for a later owner than the one that wrote it.
func load[T any](t *testing.T, db *sql.DB, options sqlstate.Options, kind string) (T, error) {
	state, err := sqlstate.OpenWith[T](t.Context(), db, options)
	must(t, err)
	return state.Store.Claim(t.Context(), placement.Identity{Kind: kind, Key: "7"}, fence.TokenMaxSQL)
}

func TestRows_Values(t *testing.T) {
	forEachRelease(t, "0.5.0", func(t *testing.T, r release) {
		db := r.readRows(t).open(t)
		for kind, want := range map[string][]string{"cart": {"thé🍵", "<b>"}, "deleted": nil} {
			if got, err := load[[]string](t, db, sqlstate.Options{}, kind); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %q, %v, want %q", kind, got, err, want)
			}
		}
	})
}

func TestRows_SchemaNumber(t *testing.T) {
	forEachRelease(t, "0.6.0", func(t *testing.T, r release) {
		db := r.readRows(t).open(t)
		if got, err := load[int](t, db, sqlstate.Options{Table: "wallets", Schema: 2}, "wallet"); got != 42 || err != nil {
			t.Errorf("got %d, %v, want 42", got, err)
		}
		_, err := load[int](t, db, sqlstate.Options{Table: "wallets", Schema: 1}, "wallet")
		if !errors.Is(err, sqlstate.ErrValue) {
			t.Errorf("with a lower schema number: got %v, want ErrValue", err)
		}
	})
}

// Each of the 20 stored orders is repeated, and must get its first result.
func TestRows_Receipts(t *testing.T) {
	type show struct {
		Sold     int
		Receipts sqlstate.Receipts
	}
	forEachRelease(t, "0.8.0", func(t *testing.T, r release) {
		const keys = 20
		rows := r.readRows(t)
		if moved := len(rows["berth_receipts"]); moved == 0 || moved == keys {
			t.Fatalf("the table has %d receipts, want some there and some in the value", moved)
		}
		db := rows.open(t)
		shows, err := sqlstate.Open[show](t.Context(), db)
		must(t, err)
		orders, err := sqlstate.OpenOnce[int](t.Context(), db, shows, func(s *show) *sqlstate.Receipts { return &s.Receipts })
		must(t, err)

		repeatOrders := func(ctx context.Context, a *lookupclient.Activation) error {
			order := func(key, seats int) (int, error) {
				applyAgain := func(*show) (int, error) { return 0, errors.New("the order was applied again") }
				return orders.Update(ctx, a, "zoë", fmt.Sprint(key), map[string]int{"seats": seats}, applyAgain)
			}
			for key := range keys {
				if sold, err := order(key, 2); sold != 2*(key+1) || err != nil {
					t.Errorf("order %d: got %d, %v, want %d", key, sold, err, 2*(key+1))
				}
				if _, err := order(key, 3); !errors.Is(err, sqlstate.ErrKeyReused) {
					t.Errorf("another order with the key %d: got %v, want ErrKeyReused", key, err)
				}
			}
			return nil
		}
		cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Hour})
		kinds := map[string]lookupclient.Kind{"show": shows.Kind(lookupclient.Kind{})}
		member := cluster.Join(lookupclient.MemberConfig{Name: "m1", Kinds: kinds})
		id := placement.Identity{Kind: "show", Key: "7"}
		must(t, cluster.Client().Reach(t.Context(), id, func(ctx context.Context, p lookupclient.Placement) error {
			return member.Do(ctx, id, p.Epoch, repeatOrders)
		}))
	})
}
