//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// These tests start a service while no other instance runs, so only the records of the cluster and the table can tell
// what has happened meanwhile.

func newProductionFleet(t *testing.T) fleet {
	config := lookuptest.Config{Servers: 1}
	private.Of(&config).SetProduction()
	return fleet{t, lookuptest.Start(t, config)}
}

// startAndStop runs one instance on a database, and returns the error of its start.
func (f fleet) startAndStop(database *site) error {
	member, err := f.cluster.NewClient("m").Join(f.t.Context(), f.config("m", database.start(f.t)))
	if err == nil {
		check(f.t, member.Leave(f.t.Context()))
	}
	return err
}

var acceptCommand = regexp.MustCompile(`run: berth kind accept-table (cart) (\d+)$`)

// acceptAfterRefusal checks that an instance does not start on a database, and does what its error says.
func (f fleet) acceptAfterRefusal(database *site) {
	f.t.Helper()
	_ = f.startAndStop(database) // a refused start must not make the next one pass
	err := f.startAndStop(database)
	command := acceptCommand.FindStringSubmatch(fmt.Sprint(err))
	if !errors.Is(err, lookupclient.ErrInvalid) || command == nil {
		f.t.Fatalf("got %v, want a refusal with a command", err)
	}
	kinds := apiv1.NewKindsClient(f.cluster.Client().Conn())
	_, err = kinds.AcceptKindTable(f.t.Context(), &apiv1.AcceptKindTableRequest{Kind: command[1], Id: command[2]})
	check(f.t, err)
	check(f.t, f.startAndStop(database))
	check(f.t, f.startAndStop(database))
}

func TestTableRecords_OtherTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newProductionFleet(t)
		original, other := f.newDatabase(), f.newDatabase()
		check(t, f.startAndStop(original))
		f.acceptAfterRefusal(other)
		other.exec(t, "DROP TABLE berth_state")
		f.acceptAfterRefusal(other)
		f.acceptAfterRefusal(original)
	})
}

func TestTableRecords_OtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newProductionFleet(t), newProductionFleet(t)
		database := first.newDatabase()
		check(t, first.startAndStop(database))

		laptop := fleet{t, lookuptest.Start(t, lookuptest.Config{Servers: 1})}
		check(t, laptop.startAndStop(database))
		check(t, laptop.startAndStop(laptop.newDatabase()))
		check(t, first.startAndStop(database))

		second.acceptAfterRefusal(database)
		first.acceptAfterRefusal(database)
		second.acceptAfterRefusal(database) // an acceptance counts only once
	})
}

// Only the callback Alarm knows the deadlines of a Go kind, so a sweep for those must load every value.
func TestTableRecords_RestoredDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newProductionFleet(t)
		database := f.newDatabase()
		database.admin.SetMaxOpenConns(1)
		var loads atomic.Int64
		// runService runs an instance for a minute, and checks how many keys it has loaded.
		runService := func(wantLoads int64, meanwhile func()) {
			t.Helper()
			holds, err := sqlstate.Open[hold](t.Context(), database.admin)
			check(t, err)
			service := &holdService{holds: holds}
			kind := holds.Kind(lookupclient.Kind{
				Alarm:    service.alarm,
				Activate: func(context.Context, *lookupclient.Activation) error { loads.Add(1); return nil },
			})
			config := lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: map[string]lookupclient.Kind{"cart": kind}, Now: f.cluster.Now}
			member, err := f.cluster.NewClient("m").Join(t.Context(), config)
			check(t, err)
			meanwhile()
			time.Sleep(time.Minute)
			check(t, member.Leave(t.Context()))
			if got := loads.Swap(0); got != wantLoads {
				t.Errorf("got %d loads, want %d", got, wantLoads)
			}
		}
		runService(0, func() {}) // it creates the table
		const expired = `SELECT identity FROM berth_state WHERE identity = 'cart/due' AND value LIKE '%true%'`
		database.exec(t, `INSERT INTO berth_state VALUES ('cart/done', 0, 0, '{"Expired":true}')`)
		database.exec(t, fmt.Sprintf(`INSERT INTO berth_state VALUES ('cart/due', 0, 0, '{"Expires":%q}')`,
			time.Now().Add(30*time.Second).Format(time.RFC3339)))

		runService(1, func() {
			_, _, err := f.cluster.Client().Place(t.Context(), cart("due"))
			check(t, err)
			time.Sleep(10 * time.Second)
			database.exec(t, "CREATE TABLE backup AS SELECT * FROM berth_state")
		})
		database.wantRows(t, expired, "cart/due")
		runService(0, func() {})

		database.exec(t, "DELETE FROM berth_state; INSERT INTO berth_state SELECT * FROM backup")
		runService(2, func() {})
		database.wantRows(t, expired, "cart/due")
		runService(0, func() {})
	})
}
