package fence

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// pool is set by openPool. It is global, as in the manual's sample.
var pool *pgxpool.Pool

func claimCart(ctx context.Context, id placement.Identity, epoch placement.Epoch) (items []string, err error) {
	err = fence.ClaimPgx(ctx, pool, id.String(), epoch, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, "SELECT items FROM carts WHERE name = $1", id.Key).Scan(&items)
	})
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, lookupclient.ErrNoSuchIdentity
	}
	return items, err
}

func writeCart(ctx context.Context, id placement.Identity, epoch placement.Epoch, items []string) error {
	return fence.WritePgx(ctx, pool, id.String(), epoch, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "UPDATE carts SET items = $2 WHERE name = $1", id.Key, items)
		return err
	})
}

var cart = placement.Identity{Kind: "cart", Key: "42"}

// openPool connects to a database that has one empty cart and no token.
func openPool(t *testing.T) {
	t.Helper()
	var err error
	if pool, err = pgxpool.New(t.Context(), postgresSource(databasePaths["postgres"])); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	for _, q := range []string{
		"DROP TABLE IF EXISTS berth_fence, carts", fence.TableSQL,
		"CREATE TABLE carts (name TEXT PRIMARY KEY, items TEXT[])", "INSERT INTO carts VALUES ('42', '{}')",
	} {
		if _, err := pool.Exec(t.Context(), q); err != nil {
			t.Fatal(err)
		}
	}
}

func pgxDocument(t *testing.T) document {
	openPool(t)
	return document{
		claim: func(token placement.Epoch) (string, error) {
			items, err := claimCart(t.Context(), cart, token)
			return strings.Join(items, ""), err
		},
		write: func(token placement.Epoch, body string) error {
			return writeCart(t.Context(), cart, token, []string{body})
		},
	}
}

// Some writes fail before their commit, and some after it. Exactly the committed items are stored.
func TestPgx_State(t *testing.T) {
	openPool(t)
	carts := &lookupclient.State[[]string]{Claim: claimCart}
	carts.Write = func(ctx context.Context, id placement.Identity, epoch placement.Epoch, items []string) error {
		err := writeCart(ctx, id, epoch, items)
		if items[len(items)-1] == "unacknowledged" {
			return errors.Join(err, errors.New("the response was lost"))
		}
		return err
	}
	c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
	m := c.Join(lookupclient.MemberConfig{Name: "m", Kinds: map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})}})
	add := func(id placement.Identity, item string) error {
		return c.Client().Reach(t.Context(), id, func(ctx context.Context, p lookupclient.Placement) error {
			return m.Do(ctx, id, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
				items, err := carts.Get(a)
				if err != nil {
					return err
				}
				return carts.Set(ctx, a, append(items, item))
			})
		})
	}
	const rejected = "\x00" // not valid in a text column
	failures := map[string]error{rejected: lookupclient.ErrOutcomeUnknown, "unacknowledged": lookupclient.ErrOutcomeUnknown}
	for _, item := range []string{"a", rejected, "b", "unacknowledged", "c"} {
		if err := add(cart, item); !errors.Is(err, failures[item]) {
			t.Errorf("add %q: got %v, want %v", item, err, failures[item])
		}
	}
	if err := add(placement.Identity{Kind: "cart", Key: "7"}, "a"); !errors.Is(err, lookupclient.ErrNoSuchIdentity) {
		t.Errorf("a cart without a row: got %v, want ErrNoSuchIdentity", err)
	}
	var items []string
	var tokens int
	err := pool.QueryRow(t.Context(), "SELECT items, (SELECT count(*) FROM berth_fence) FROM carts").Scan(&items, &tokens)
	if want := []string{"a", "b", "unacknowledged", "c"}; err != nil || !slices.Equal(items, want) || tokens != 1 {
		t.Errorf("got %q and %d tokens, %v; want %q and one token", items, tokens, err, want)
	}
}
