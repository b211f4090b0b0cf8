//go:build linux

package database

import (
	"database/sql"
	"fmt"
	"math/big"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
)

// present stores a token as an earlier script would have, and runs fence.lua with another one. It
// returns the script's reply and what is stored afterwards.
func present(t *testing.T, client *redis.Client, stored, token string) (reply, after string) {
	t.Helper()
	const key = "{tokens}:fence"
	err := client.Del(t.Context(), key).Err()
	if err == nil && stored != "" {
		err = client.Set(t.Context(), key, stored, 0).Err()
	}
	if err != nil {
		t.Fatal(err)
	}
	reply, err = client.Eval(t.Context(), text("fence.lua")+"\nreturn 'written'", []string{key}, token).Text()
	if err != nil {
		reply = err.Error()
	}
	return reply, client.Get(t.Context(), key).Val()
}

func redisClient(t *testing.T) *redis.Client {
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: databasePaths["redis"]})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestLua_TokenWidths(t *testing.T) {
	const invalid, corrupt = "ERR the fencing token is not a decimal number", "ERR the stored fencing token is not a decimal number"
	client := redisClient(t)
	for _, tt := range []struct{ stored, token, reply, after string }{
		{"", "57344", "written", "00000000000000057344"},
		{"102400", "57344", "STALE 00000000000000102400", "102400"},
		{"57344", "102400", "written", "00000000000000102400"},
		{"00000000000000102400", "57344", "STALE 00000000000000102400", "00000000000000102400"},
		{"00000000000000102400", "102400", "written", "00000000000000102400"},
		{"57344", "00000000000000102400", "written", "00000000000000102400"},
		{"9", "0000000000000000000000008", "STALE 00000000000000000009", "9"},
		{"9007199254740993", "9007199254740992", "STALE 00009007199254740993", "9007199254740993"}, // equal as doubles
		{"18446744073709551615", "18446744073709551614", "STALE 18446744073709551615", "18446744073709551615"},
		{"99999999999999999999", "100000000000000000000", "written", "100000000000000000000"},
		{"7", "", invalid, "7"},
		{"7", "-8", invalid, "7"},
		{"7", "8\n", invalid, "7"},
		{"7", "1.0e+18", invalid, "7"},
		{"", "undefined", invalid, ""},
		{"text", "8", corrupt, "text"},
	} {
		if reply, after := present(t, client, tt.stored, tt.token); reply != tt.reply || after != tt.after {
			t.Errorf("%q after %q: reply %q, stored %q; want %q, %q", tt.token, tt.stored, reply, after, tt.reply, tt.after)
		}
	}
}

// fence.lua orders tokens as math/big does, whatever their length and padding.
func TestLua_OrderOfNumbers(t *testing.T) {
	client, r := redisClient(t), rand.New(rand.NewPCG(1, 2))
	pad := func(n *big.Int) string { return strings.Repeat("0", r.IntN(2)*r.IntN(22)) + n.String() }
	for range 500 {
		a := new(big.Int).SetUint64(r.Uint64() >> r.IntN(64))
		a.Lsh(a, r.UintN(10))
		b := new(big.Int).SetUint64(r.Uint64() >> r.IntN(64))
		if r.IntN(2) == 0 {
			b.Abs(b.Add(a, big.NewInt(r.Int64N(3)-1)))
		}
		stored, token := pad(a), pad(b)
		if reply, _ := present(t, client, stored, token); strings.HasPrefix(reply, "STALE ") != (b.Cmp(a) < 0) || (reply == "written") != (b.Cmp(a) >= 0) {
			t.Errorf("token %s after %s: got %s, want STALE only for a smaller token", token, stored, reply)
		}
	}
}

// Clients that start together all create the table and can use it, however they send the statement.
func TestTable_Concurrent(t *testing.T) {
	ways := map[string]func(*sql.DB) error{
		"exec": func(db *sql.DB) error {
			_, err := db.Exec(text("table.sql"))
			return err
		},
		"prepared": func(db *sql.DB) error {
			stmt, err := db.Prepare(text("table.sql"))
			if err != nil {
				return err
			}
			defer stmt.Close()
			_, err = stmt.Exec()
			return err
		},
		"in a script": func(db *sql.DB) error {
			_, err := db.Exec("SELECT 1;\n" + strings.TrimSpace(text("table.sql")) + ";\nSELECT count(*) FROM berth_fence")
			return err
		},
		"in a transaction": func(db *sql.DB) error {
			tx, err := db.Begin()
			if err != nil {
				return err
			}
			defer tx.Rollback()
			if _, err := tx.Exec(text("table.sql")); err != nil {
				return err
			}
			if _, err := tx.Exec(text("fence.sql"), "shared", 1); err != nil {
				return err
			}
			return tx.Commit()
		},
	}
	for name, place := range map[string]string{"postgres": databasePaths["postgres"], "sqlite": filepath.Join(t.TempDir(), "table.sqlite")} {
		for way, create := range ways {
			t.Run(name+"/"+way, func(t *testing.T) {
				s, err := open(name + "=" + place)
				if err != nil {
					t.Fatal(err)
				}
				const clients = 6
				db := s.(*sqlStore).db
				defer db.Close()
				db.SetMaxIdleConns(clients)
				for range 15 {
					if _, err := db.Exec("DROP TABLE IF EXISTS berth_fence"); err != nil {
						t.Fatal(err)
					}
					var all sync.WaitGroup
					for i := range clients {
						all.Go(func() {
							err := create(db)
							if err == nil {
								_, err = db.Exec(text("fence.sql"), fmt.Sprint(i), 1)
							}
							if err != nil {
								t.Error(err)
							}
						})
					}
					all.Wait()
				}
			})
		}
	}
}
