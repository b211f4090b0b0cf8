//go:build linux

package database

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// inVirtualOffice runs a test in virtual time, in which each call of office.batch makes exactly one batch.
func inVirtualOffice(t *testing.T, test func(*testing.T, *site, *office)) {
	synctest.Test(t, func(t *testing.T) {
		site := newOnceSite(t, subject{driver: "sqlite"})
		test(t, site, newOffice(t, site, sqlstate.OnceOptions{}))
		synctest.Wait() // for the last move
	})
}

// The write of a batch fails, and all its callers retry, as do those of the batch before it.
func TestOnce_FailedWrites(t *testing.T) {
	errTimeout := errors.New("no response")
	for name, fault := range map[string]func(write func() error) error{
		"rejected":      func(func() error) error { return lookupclient.ErrNotWritten },
		"lost request":  func(func() error) error { return errTimeout },
		"lost response": func(write func() error) error { return errors.Join(write(), errTimeout) },
	} {
		for _, earlier := range []int{0, 10, 40} {
			t.Run(fmt.Sprint(name, " after ", earlier), func(t *testing.T) {
				inVirtualOffice(t, func(t *testing.T, _ *site, o *office) {
					keys := numberedKeys("k", earlier+40)
					o.mustBatch(keys[:earlier])
					o.fault.Store(&fault)
					if _, err := o.batch(keys[earlier:]); err == nil {
						t.Fatal("the batch has succeeded, want an error")
					}
					o.mustBatch(keys)
					o.wantSold(len(keys))
					o.reload()
					for i, key := range keys {
						o.wantTicket("ann", key, i+1)
					}
				})
			})
		}
	}
}

// The first change of a batch queries the table for all, and then moves the receipts that the others need.
func TestOnce_MoveAfterLookup(t *testing.T) {
	inVirtualOffice(t, func(t *testing.T, site *site, o *office) {
		keys := numberedKeys("k", 20)
		o.mustBatch(keys)
		o.mustBatch(slices.Concat([]string{"new"}, keys))
		site.wantRows(t, "SELECT count(*) FROM berth_receipts", "20")
		o.wantSold(21)
	})
}

func TestOnce_FailingTable(t *testing.T) {
	inVirtualOffice(t, func(t *testing.T, site *site, o *office) {
		wantRefusal := func(key string) {
			t.Helper()
			if _, err := o.batch([]string{key}); !errors.Is(err, lookupclient.ErrNotWritten) {
				t.Fatalf("%s: got %v, want ErrNotWritten", key, err)
			}
		}
		wantOneWarning := func(message string) {
			t.Helper()
			synctest.Wait()
			if got := o.logs.with(message); len(got) != 1 {
				t.Errorf("the member's log: got %q, want one line with %q", got, message)
			}
		}
		site.exec(t, "CREATE TRIGGER ban BEFORE INSERT ON berth_receipts BEGIN SELECT RAISE(ABORT, 'no'); END")
		for keys := range slices.Chunk(numberedKeys("k", 256), 64) {
			o.mustBatch(keys)
		}
		wantOneWarning("cannot move receipts")
		wantRefusal("one too many")
		o.wantTicket("ann", "k0", 1)
		site.exec(t, "DROP TRIGGER ban")
		o.wantTicket("ann", "one too many", 257)

		site.exec(t, "DROP TABLE berth_receipts")
		time.Sleep(10 * time.Second) // the next request sweeps
		wantRefusal("k0")
		o.wantSold(257)
		wantOneWarning("cannot delete expired receipts")
	})
}

func TestOnce_ValueStaysSmall(t *testing.T) {
	inVirtualOffice(t, func(t *testing.T, _ *site, o *office) {
		for i, key := range numberedKeys("quiet", 40) {
			o.wantTicket("ann", key, i+1)
			o.reload()
			if got := len(o.value().Receipts); got > 16 {
				t.Fatalf("with an activation for each request: got %d receipts, want at most 16", got)
			}
		}
		for keys := range slices.Chunk(numberedKeys("busy", 1000), 100) {
			o.mustBatch(keys)
			if got := len(o.value().Receipts); got > 255+len(keys) {
				t.Fatalf("got %d receipts, want at most 255 and a batch", got)
			}
		}
	})
}
