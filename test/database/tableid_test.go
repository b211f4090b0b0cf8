//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// fleet starts the processes of one kind, in virtual time.
type fleet struct {
	t       *testing.T
	cluster *lookuptest.Cluster
}

func withFleet(t *testing.T, test func(t *testing.T, f fleet)) {
	synctest.Test(t, func(t *testing.T) { test(t, fleet{t, lookuptest.Start(t, lookuptest.Config{Servers: 1})}) })
}

func (f fleet) newDatabase() *site { return newSite(f.t, subject{driver: "sqlite", open: openStore}) }

func (f fleet) config(name string, carts *state) lookupclient.MemberConfig {
	kinds := map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})}
	return lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: kinds, Now: f.cluster.Now}
}

func (f fleet) join(name string, carts *state) error {
	return f.joinWith(f.cluster.NewClient(name), f.config(name, carts))
}

func (f fleet) joinWith(client *lookupclient.Client, config lookupclient.MemberConfig) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), 30*time.Second)
	defer cancel()
	member, err := client.Join(ctx, config)
	if err == nil {
		f.t.Cleanup(func() { member.Close() })
	}
	return err
}

func isOtherTable(err error) bool {
	return errors.Is(err, lookupclient.ErrInvalid) && strings.Contains(err.Error(), "another table")
}

func TestTableID_OtherDatabaseFailsToJoin(t *testing.T) {
	withFleet(t, func(t *testing.T, f fleet) {
		original, other := f.newDatabase(), f.newDatabase()
		check(t, f.join("silent", direct(other.start(t)))) // it announces no ID
		check(t, f.join("first", original.start(t)))
		check(t, f.join("second", original.start(t)))
		if err := f.join("stray", other.start(t)); !isOtherTable(err) || !strings.Contains(err.Error(), "first") {
			t.Errorf("got %v, want an error that names the first member", err)
		}

		copied := &site{subject: original.subject, namespace: filepath.Join(t.TempDir(), "copy")}
		original.exec(t, "VACUUM INTO '"+copied.namespace+"'")
		check(t, f.join("moved", copied.start(t)))
		members, err := f.cluster.Client().Members(t.Context(), lookupclient.MemberFilter{})
		if len(members) != 4 || err != nil {
			t.Errorf("got %v, %v; want the four members that have joined", members, err)
		}
	})
}

func TestTableID_ProcessesStartTogether(t *testing.T) {
	withFleet(t, func(t *testing.T, f fleet) {
		const processes = 4
		var clients []*lookupclient.Client
		var configs []lookupclient.MemberConfig
		for i := range processes {
			name := fmt.Sprint("m", i)
			clients = append(clients, f.cluster.NewClient(name))
			configs = append(configs, f.config(name, f.newDatabase().start(t)))
		}
		errs := forAll(processes, func(i int) error { return f.joinWith(clients[i], configs[i]) })
		rejected := 0
		for _, err := range errs {
			if isOtherTable(err) {
				rejected++
			} else {
				check(t, err)
			}
		}
		if rejected != processes-1 {
			t.Errorf("got %v, want all but one to fail", errs)
		}
	})
}

// The replacement waits for a stopping process, and loads nothing meanwhile.
func TestTableID_ReplacesAStoppingProcess(t *testing.T) {
	withFleet(t, func(t *testing.T, f fleet) {
		const linger = 3 * time.Second
		config := f.config("old", f.newDatabase().start(t))
		config.Linger = linger
		old, client, next := f.cluster.Join(config), f.cluster.Client(), f.newDatabase()
		_, err := client.Resolve(t.Context(), cart(1))
		check(t, err)
		go old.Leave(t.Context())
		time.Sleep(linger / 3)

		time.AfterFunc(linger/6, func() { _, _, _ = client.Place(t.Context(), cart(2)) })
		time.AfterFunc(linger/3, func() { next.wantRows(t, "SELECT identity FROM berth_state WHERE identity LIKE 'cart/%'") })
		check(t, f.join("new", next.start(t)))
		synctest.Wait() // the old member gets the response to its leave at the same virtual time
		select {
		case <-old.Done():
		default:
			t.Error("the new process has started beside the old one")
		}
		check(t, f.join("new", f.newDatabase().start(t))) // a restart supersedes its predecessor
	})
}

func TestTableID_Row(t *testing.T) {
	runCases(t, stores, map[string]func(*testing.T, *site){
		"processes agree": func(t *testing.T, site *site) {
			site.start(t)
			site.exec(t, "DELETE FROM berth_state") // as early releases have made the table
			ids := make([]string, 4)
			forAll(len(ids), func(i int) error {
				ids[i] = site.start(t).Store.ID()
				return nil
			})
			for _, id := range ids {
				site.wantRows(t, "SELECT * FROM berth_state", "berth-table-id 0 "+id+" {}")
			}
		},
		"the table rejects it": func(t *testing.T, site *site) {
			site.exec(t, "CREATE TABLE berth_state (identity VARCHAR(99) PRIMARY KEY CHECK (identity LIKE 'cart/%'), epoch BIGINT, version BIGINT, value TEXT)")
			s := site.start(t)
			if id := s.Store.ID(); id != "" {
				t.Errorf("got the ID %s, want none", id)
			}
			claim(t, s, 1, 7, "")
		},
	})
}
