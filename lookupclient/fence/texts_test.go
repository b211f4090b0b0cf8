package fence_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

// database is a fake that responds to one statement. test/database tests the statements
// against real databases.
type database struct {
	rows  int64
	err   error
	query string
	args  []any
}

func (d *database) ExecContext(_ context.Context, query string, args ...any) (sql.Result, error) {
	d.query, d.args = query, args
	return driver.RowsAffected(d.rows), d.err
}

func TestSQL_Outcomes(t *testing.T) {
	broken := errors.New("connection lost")
	for _, tt := range []struct {
		name    string
		token   placement.Epoch
		d       database
		want    func(error) bool
		queried bool
	}{
		{"accepted", 5, database{rows: 1}, func(err error) bool { return err == nil }, true},
		{"stale", 5, database{}, func(err error) bool {
			stale, ok := errors.AsType[*fence.StaleError](err)
			return ok && stale.Resource == "report" && stale.Token == 5
		}, true},
		{"fails", 5, database{err: broken}, func(err error) bool { return errors.Is(err, broken) }, true},
		{"none", 0, database{rows: 1}, func(err error) bool { return errors.Is(err, fence.ErrNoToken) }, false},
		{"largest", fence.TokenMaxSQL, database{rows: 1}, func(err error) bool { return err == nil }, true},
		{"larger", fence.TokenMaxSQL + 1, database{rows: 1}, func(err error) bool { return err != nil }, false},
	} {
		err := fence.SQL(context.Background(), &tt.d, "report", tt.token)
		if !tt.want(err) {
			t.Errorf("%s: unexpected result %v", tt.name, err)
		}
		if queried := tt.d.query != ""; queried != tt.queried {
			t.Errorf("%s: queried %t, want %t", tt.name, queried, tt.queried)
		}
		if tt.queried && (tt.d.query != fence.FenceSQL || len(tt.d.args) != 2 || tt.d.args[0] != "report" || tt.d.args[1] != int64(tt.token)) {
			t.Errorf("%s: got %q with %v, want FenceSQL with the resource and the token", tt.name, tt.d.query, tt.d.args)
		}
	}
}

func TestRedis_Outcomes(t *testing.T) {
	ctx := context.Background()
	var script string
	var keys []string
	var args []any
	var fails error
	eval := func(_ context.Context, s string, k []string, a ...any) (any, error) {
		script, keys, args = s, k, a
		return "OK", fails
	}
	set := fence.Script{Text: "return redis.call('SET', KEYS[2], ARGV[2])", Keys: []string{"{report}:body"}, Args: []any{"text"}}
	reply, err := fence.Redis(ctx, eval, "{report}:fence", 1<<60, set)
	if err != nil || reply != "OK" {
		t.Fatalf("Redis = %v, %v; want OK", reply, err)
	}
	// The script's own return takes precedence. A script without one still replies OK, because
	// clients treat a nil reply as an error.
	if script != fence.FenceLua+fence.OrderLua+"\ndo\n"+set.Text+"\nend\nreturn redis.status_reply('OK')" || len(keys) != 3 || keys[0] != "{report}:fence" || len(args) != 4 || args[0] != "01152921504606846976" {
		t.Errorf("got script %q, keys %q and arguments %q, want the wrapped script with the fence's key and token first", script, keys, args)
	}
	fails = errors.New("STALE 18446744073709551615")
	var stale *fence.StaleError
	if _, err := fence.Redis(ctx, eval, "{report}:fence", 7, set); !errors.As(err, &stale) || stale.Newest != 1<<64-1 || stale.Token != 7 {
		t.Errorf("stale: %v, want a StaleError", err)
	}
	// the last two come from the caller's script
	for _, text := range []string{"connection lost", "STALE 100000000000000000000", "STALE version of the report", "STALE 9"} {
		fails = errors.New(text)
		if _, err := fence.Redis(ctx, eval, "{report}:fence", 7, set); !errors.Is(err, fails) || errors.As(err, &stale) {
			t.Errorf("fails with %q: %v; want that error, and no StaleError", text, err)
		}
	}
	if _, err := fence.Redis(ctx, eval, "{report}:fence", 0, set); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("none: %v, want ErrNoToken", err)
	}
}

// The key is stored, so it must not change. Redis Cluster hashes the text in its first braces.
func TestRedisOrderKey(t *testing.T) {
	for resource, want := range map[string]string{
		"{report}:fence": "{report}:fence\x1forder",
		"fence:cart/42":  "fence:cart/42{fence:cart/42}\x1forder",
	} {
		if got := fence.RedisOrderKey(resource); got != want {
			t.Errorf("RedisOrderKey(%q) = %q, want %q", resource, got, want)
		}
	}
}
