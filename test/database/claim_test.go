//go:build linux

package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

// document is a fenced string, which is empty at first.
type document struct {
	claim func(token placement.Epoch) (string, error)
	write func(token placement.Epoch, body string) error
}

// sqlDocument uses ClaimSQL and WriteSQL.
func sqlDocument(ctx context.Context, db *sql.DB) document {
	return document{
		claim: func(token placement.Epoch) (body string, err error) {
			err = fence.ClaimSQL(ctx, db, "report", token, func(tx *sql.Tx) error {
				return tx.QueryRowContext(ctx, "SELECT coalesce(max(body), '') FROM t").Scan(&body)
			})
			return body, err
		},
		write: func(token placement.Epoch, body string) error {
			return fence.WriteSQL(ctx, db, "report", token, func(tx *sql.Tx) error { return setBody(tx, body) })
		},
	}
}

func setBody(tx *sql.Tx, body string) error {
	_, err := tx.Exec("INSERT INTO t (id, body) VALUES (1, $1) ON CONFLICT (id) DO UPDATE SET body = excluded.body", body)
	return err
}

// subjectDocument uses a subject of the contract.
func subjectDocument(t *testing.T, sub subject) document {
	s := newSite(t, sub).start(t)
	return document{
		claim: func(token placement.Epoch) (string, error) {
			items, err := direct(s).Claim(t.Context(), cart(1), token)
			return strings.Join(items, " "), err
		},
		write: func(token placement.Epoch, body string) error { return write(t, s, 1, token, body) },
	}
}

func redisDocument(ctx context.Context, s *redisStore) document {
	eval := evalOf(s.client)
	return document{
		claim: func(token placement.Epoch) (string, error) {
			body, found, err := fence.ClaimRedis(ctx, eval, "{report}:fence", token, "{report}:body")
			if found != (body != "") {
				err = fmt.Errorf("found is %t for %q", found, body)
			}
			return body, err
		},
		write: func(token placement.Epoch, body string) error {
			return fence.WriteRedis(ctx, eval, "{report}:fence", token, "{report}:body", body)
		},
	}
}

// emptyTable creates the table of the documents.
func emptyTable(t *testing.T, s *sqlStore) *sql.DB {
	t.Helper()
	for _, q := range []string{"DROP TABLE IF EXISTS t", "CREATE TABLE t (id INTEGER PRIMARY KEY, epoch BIGINT, body TEXT NOT NULL DEFAULT '')"} {
		if _, err := s.db.Exec(q); err != nil {
			t.Fatal(err)
		}
	}
	return s.db
}

// eachDocument runs a test against every way to claim and load.
func eachDocument(t *testing.T, f func(t *testing.T, d document)) {
	t.Run("memory", func(t *testing.T) {
		s := fence.NewStore[string](1)
		f(t, document{
			func(token placement.Epoch) (string, error) { return s.Claim("report", token) },
			func(token placement.Epoch, body string) error { return s.Write("report", token, body) },
		})
	})
	for _, sub := range slices.Concat(stores, recipes) {
		t.Run(sub.name+"/"+sub.driver, func(t *testing.T) { f(t, subjectDocument(t, sub)) })
	}
}

func isStale(err error) bool {
	_, ok := errors.AsType[*fence.StaleError](err)
	return ok
}

// A claim rejects the previous owner before the new one has written anything.
func TestClaim_RejectsLateWrite(t *testing.T) {
	eachDocument(t, func(t *testing.T, d document) {
		if body, err := d.claim(7); body != "" || err != nil {
			t.Fatalf("first claim: %q, %v; want an empty body", body, err)
		}
		if err := d.write(7, "a"); err != nil {
			t.Fatal(err)
		}
		if body, err := d.claim(8); body != "a" || err != nil {
			t.Fatalf("second claim: %q, %v; want a", body, err)
		}
		if err := d.write(7, "late"); !isStale(err) {
			t.Errorf("late write: %v, want a StaleError", err)
		}
		if body, err := d.claim(7); body != "" || !isStale(err) {
			t.Errorf("late claim: %q, %v; want no body and a StaleError", body, err)
		}
		if body, err := d.claim(8); body != "a" || err != nil {
			t.Errorf("repeated claim: %q, %v; want a", body, err)
		}
	})
}

// Owners take over from each other at any moment. Each appends to the state that it loaded, until
// it is rejected. Every acknowledged item is in the final state.
func TestClaim_LosesNoWrite(t *testing.T) {
	eachDocument(t, func(t *testing.T, d document) {
		var epoch atomic.Uint64
		var acknowledged [4][]string
		var all sync.WaitGroup
		for w := range acknowledged {
			all.Go(func() {
				for backoff := time.Millisecond; len(acknowledged[w]) < 25; {
					before := len(acknowledged[w])
					token := placement.Epoch(epoch.Add(1))
					body, err := d.claim(token)
					for n := 0; err == nil && n < 5; n++ {
						item := fmt.Sprintf("%d.%d", token, n)
						body += " " + item
						if err = d.write(token, body); err == nil {
							acknowledged[w] = append(acknowledged[w], item)
						}
					}
					if err != nil && !isStale(err) {
						t.Error(err)
						return
					}
					if backoff = min(2*backoff, 100*time.Millisecond); len(acknowledged[w]) > before {
						backoff = time.Millisecond
					}
					time.Sleep(backoff * time.Duration(w)) // or the claims could overtake every write
				}
			})
		}
		all.Wait()
		body, err := d.claim(placement.Epoch(epoch.Add(1)))
		got, want := slices.Sorted(strings.FieldsSeq(body)), slices.Sorted(slices.Values(slices.Concat(acknowledged[:]...)))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("stored %v, %v; want the acknowledged %v", got, err, want)
		}
	})
}

// A claim that starts during the previous owner's transaction sees that transaction's write. A
// transaction whose function fails changes neither the data nor the token.
func TestClaimSQL_Transactions(t *testing.T) {
	each(t, func(t *testing.T, s store, _ string) {
		x, ok := s.(*sqlStore)
		if !ok {
			return
		}
		db := emptyTable(t, x)
		defer db.Close()
		d, loaded := sqlDocument(t.Context(), db), make(chan string, 1)
		err := fence.WriteSQL(t.Context(), db, "report", 7, func(tx *sql.Tx) error {
			go func() {
				body, err := d.claim(8)
				loaded <- fmt.Sprint(body, " ", err)
			}()
			for db.Stats().InUse < 2 && len(loaded) == 0 {
				runtime.Gosched()
			}
			return setBody(tx, "in flight")
		})
		if got := <-loaded; err != nil || got != "in flight <nil>" {
			t.Errorf("write: %v; the claim returned %s, want nil and the write in flight", err, got)
		}

		failure := errors.New("failure")
		err = fence.WriteSQL(t.Context(), db, "report", 9, func(tx *sql.Tx) error { return errors.Join(setBody(tx, "undone"), failure) })
		if !errors.Is(err, failure) {
			t.Errorf("failed write: %v, want %v", err, failure)
		}
		if body, err := d.claim(8); body != "in flight" || err != nil {
			t.Errorf("after a failed write: %q, %v; want the previous body", body, err)
		}
	})
}

// The limit on a transaction's lock follows its deadline, yields to the database's own, and ends with it.
func TestSQL_IdleTimeout(t *testing.T) {
	db := emptyPostgres(t)
	db.SetMaxOpenConns(1)
	distant, cancel := context.WithTimeout(t.Context(), 1000*time.Hour)
	defer cancel()
	var got []string
	show := func(tx *sql.Tx) error {
		got = append(got, "")
		return tx.QueryRow("SHOW idle_in_transaction_session_timeout").Scan(&got[len(got)-1])
	}
	check(t, fence.ClaimSQL(t.Context(), db, "report", 7, show))
	check(t, fence.WriteSQL(distant, db, "report", 7, show))
	check(t, fence.WriteSQL(t.Context(), db, "report", 7, show))
	_, err := db.Exec("SET idle_in_transaction_session_timeout = '1h'")
	check(t, err)
	check(t, fence.ClaimSQL(t.Context(), db, "report", 7, show))
	if want := []string{"0", "2073601s", "0", "1h"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
