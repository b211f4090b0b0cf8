//go:build linux

package database

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// This file tests that a write stores exactly its value, or fails.

type profile struct {
	Extra any
	Names map[string]string
	ID    int64
	Raw   json.RawMessage `json:",omitempty"`
}

func TestStore_RejectsAlteredValues(t *testing.T) {
	const snowflake = 1541815603606036481
	site := newSite(t, subject{driver: "sqlite"})
	profiles := openWith[profile](t, site, sqlstate.Options{}).Store
	_, err := profiles.Claim(t.Context(), cart(1), 7)
	check(t, err)
	for name, tt := range map[string]struct {
		value     profile
		isAltered bool
	}{
		"a large integer in an any":  {profile{Extra: []any{int64(snowflake)}}, true},
		"the same one also outside":  {profile{Extra: int64(snowflake), ID: snowflake}, true},
		"the first that is rounded":  {profile{Extra: int64(-(1<<53 + 1))}, true},
		"the largest, in a struct":   {profile{Extra: struct{ N uint64 }{math.MaxUint64}}, true},
		"Latin-1":                    {profile{Names: map[string]string{"a": "Ren\xe9"}}, true},
		"Latin-1 in a key":           {profile{Names: map[string]string{"Ren\xe9": "a"}}, true},
		"integers that stay":         {profile{Extra: []any{int64(1 << 53), 1e20, 0.1 + 0.7, fmt.Sprint(int64(snowflake))}, ID: snowflake}, false},
		"the replacement character":  {profile{Names: map[string]string{"\ufffd": `\ufffd`}}, false},
		"both of those, as raw JSON": {profile{Raw: json.RawMessage(`["\ufffd",1541815603606036481]`)}, false},
	} {
		_, _, previewErr := profiles.Preview(tt.value)
		_, err := profiles.Write(t.Context(), cart(1), 7, tt.value)
		isRejected := errors.Is(err, sqlstate.ErrValue) && errors.Is(err, lookupclient.ErrNotWritten)
		if isRejected != tt.isAltered || (err != nil) != tt.isAltered || (previewErr != nil) != tt.isAltered {
			t.Errorf("%s: got %v, and from the preview %v; want a rejection: %t", name, err, previewErr, tt.isAltered)
		}
	}

	// A type that needs no decoding is checked too, or the change would fail its whole batch.
	if _, _, err := openWith[string](t, site, sqlstate.Options{}).Store.Preview("Ren\xe9"); !errors.Is(err, sqlstate.ErrValue) {
		t.Errorf("the preview of a string: got %v, want ErrValue", err)
	}
}

func TestOnce_RejectsAnAlteredResult(t *testing.T) {
	o := newOffice(t, newOnceSite(t, subject{driver: "sqlite"}), sqlstate.OnceOptions{})
	_, err := o.update("ann", "k", nil, func(v *tickets) (string, error) { v.Sold++; return "Ren\xe9", nil })
	if !errors.Is(err, sqlstate.ErrValue) {
		t.Errorf("got %v, want ErrValue", err)
	}
	o.wantSold(0)
}

// A pool passes each request's user to a trigger. A shared statement would have no such user.
func TestStore_PoolGetsEachContext(t *testing.T) {
	type userKey struct{}
	const keys = 40
	site := newSite(t, subject{driver: "pgx"})
	config, err := pgxpool.ParseConfig(site.machine(t).source)
	check(t, err)
	config.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (bool, error) {
		user, _ := ctx.Value(userKey{}).(string)
		_, err := conn.Exec(ctx, "SELECT set_config('app.name', $1, false)", user)
		return true, err
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	check(t, err)
	t.Cleanup(pool.Close)
	s, err := sqlstate.OpenPgx[[]string](t.Context(), pool)
	check(t, err)
	site.exec(t, `CREATE TABLE audit (identity text, name text);
		CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
			$$BEGIN INSERT INTO audit VALUES (NEW.identity, current_setting('app.name')); RETURN NULL; END$$;
		CREATE TRIGGER audit AFTER UPDATE OF value ON berth_state FOR EACH ROW EXECUTE FUNCTION audit()`)

	claimAll(t, s, keys, 7, noItems)
	check(t, errors.Join(forAll(keys, func(key int) error {
		return direct(s).Write(context.WithValue(t.Context(), userKey{}, cart(key).String()), cart(key), 7, []string{"a"})
	})...))
	site.wantRows(t, "SELECT count(*) FROM audit WHERE name = identity", strconv.Itoa(keys))
}
