//go:build linux

package database

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// These tests follow the recipes of docs/restore-database.md, with the real berth, psql and pg_dump.

// hold is a value with a deadline.
type hold struct {
	Expires time.Time
	Expired bool
}

// holdService is a service on PostgreSQL whose holds expire.
type holdService struct {
	*proctest.Lab
	t     *testing.T
	site  *site
	holds *lookupclient.State[hold]
	logs  logLines
	// frozen keeps the holds from expiring, so that a slow machine changes no order of events.
	frozen atomic.Bool

	client *lookupclient.Client
	member *lookupclient.Member
}

func newHoldService(t *testing.T) *holdService {
	t.Parallel()
	s := &holdService{t: t, site: newSite(t, subject{driver: "pgx"}), Lab: proctest.New(t), logs: make(logLines, 1000)}
	s.Binary = proctest.PlainBinary(t)
	var err error
	s.holds, err = sqlstate.Open[hold](t.Context(), s.site.admin)
	check(t, err)
	s.frozen.Store(true)
	return s
}

func (s *holdService) alarm(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	h, err := s.holds.Get(a)
	if err != nil || h.Expired || time.Now().Before(h.Expires) {
		return h.Expires, err
	}
	if s.frozen.Load() {
		return time.Now().Add(100 * time.Millisecond), nil
	}
	return time.Time{}, s.holds.Set(ctx, a, hold{Expired: true})
}

func (s *holdService) start() {
	var err error
	s.client, err = lookupclient.Open(lookupclient.Config{Servers: s.Servers, Timeout: proctest.Timeout, Logger: slog.New(slog.NewTextHandler(s.logs, nil))})
	check(s.t, err)
	kinds := map[string]lookupclient.Kind{"cart": s.holds.Kind(lookupclient.Kind{Alarm: s.alarm})}
	client := s.client
	member, err := client.Join(s.t.Context(), lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: kinds})
	check(s.t, err)
	s.member = member
	s.t.Cleanup(func() {
		member.Close()
		_ = client.Close()
	})
}

func (s *holdService) stop() { check(s.t, s.member.Leave(s.t.Context())) }

// addHold stores a hold that is due.
func (s *holdService) addHold(key string) {
	check(s.t, s.client.Reach(s.t.Context(), cart(key), func(ctx context.Context, p lookupclient.Placement) error {
		return s.member.Do(ctx, p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
			_, err := s.holds.Update(ctx, a, func(h *hold) error {
				h.Expires = time.Now()
				return a.WakeBy(ctx, h.Expires)
			})
			return err
		})
	}))
}

// shell runs a command line that may use berth and the tools of PostgreSQL.
func (s *holdService) shell(line string) (output string, err error) {
	p := s.Command("shell", "bash", "-o", "pipefail", "-c", `PATH="$0:$PATH"; `+line, filepath.Dir(s.Binary))
	p.Cmd.Env = append(p.Cmd.Env, "BERTH_SERVER="+strings.Join(s.Servers, ","), "XDG_DATA_HOME="+s.Path("data"),
		"PGHOST="+databasePaths["postgres"], "PGUSER=fence", "PGDATABASE=postgres", "PGOPTIONS=-c search_path="+s.site.namespace)
	var out strings.Builder
	p.Cmd.Stdout = &out
	if status := p.Start().Status(); status != 0 {
		return "", fmt.Errorf("%s: status %d", line, status)
	}
	return out.String(), nil
}

func (s *holdService) mustShell(line string) string {
	output, err := s.shell(line)
	check(s.t, err)
	return output
}

func (s *holdService) awaitExpiry() {
	s.frozen.Store(false)
	s.Await("the expiry of all holds", func() error {
		if left := s.site.rows(s.t, `SELECT identity FROM berth_state WHERE identity LIKE 'cart/%' AND value NOT LIKE '%"Expired":true%'`); len(left) > 0 {
			return fmt.Errorf("%q have not expired", left)
		}
		return nil
	})
}

func (s *holdService) startAndRecover() {
	s.start()
	s.Await("the recovery", func() error {
		_, err := s.shell(manualBlock(s.t, "psql -Atc"))
		return err
	})
	s.awaitExpiry()
}

func TestRestore_Database(t *testing.T) {
	s := newHoldService(t)
	s.StartServers(1)
	s.start()
	s.addHold("1")
	s.mustShell("pg_dump --clean --table " + s.site.namespace + ".berth_state >dump.sql")
	s.awaitExpiry()
	s.stop()
	s.mustShell("psql -v ON_ERROR_STOP=1 <dump.sql")
	s.site.wantRows(t, `SELECT identity FROM berth_state WHERE value LIKE '%"Expired":false%'`, "cart/1")
	s.startAndRecover()
}

func TestRestore_Berth(t *testing.T) {
	for name, source := range map[string]string{"backup": "before.berth", "no backup": "--empty"} {
		t.Run(name, func(t *testing.T) {
			s := newHoldService(t)
			server := s.StartServers(1, "--member-ttl", "5s")[0]
			s.start()
			s.addHold("before")
			s.mustShell("berth snapshot save before.berth")
			s.addHold("after")
			s.stop()
			server.Kill()
			<-server.Done()
			s.mustShell("mv s1 s1.old && berth snapshot restore " + source + " --name s1 --data-dir s1")
			s.Servers = nil
			s.StartServers(1, "--member-ttl", "5s")
			s.start()
			s.awaitExpiry()
		})
	}
}

func TestRestore_DevReset(t *testing.T) {
	s := newHoldService(t)
	startDev := func() {
		var dev struct{ Servers []struct{ GRPC string } }
		output := s.mustShell("berth dev --detach --data-dir dev --port 0 --servers 1 --hosts 0 -o json")
		check(t, json.Unmarshal([]byte(output), &dev))
		s.Servers = []string{dev.Servers[0].GRPC}
	}
	startDev()
	s.start()
	s.addHold("1")
	s.stop()
	s.site.exec(t, "UPDATE berth_state SET epoch = epoch * 1000") // as if the cluster had run for a while
	s.mustShell("berth dev reset --data-dir dev")

	startDev()
	s.start()
	if _, _, err := s.client.Place(t.Context(), cart("1")); err == nil || !strings.Contains(err.Error(), "set the stored epochs to 0") {
		t.Errorf("got %v, want an error with the remedy", err)
	}
	if len(s.logs.with("set the stored epochs to 0")) == 0 {
		t.Error("the member has not logged the remedy")
	}
	s.stop()
	s.site.exec(t, manualBlock(t, "-- Reset the epochs"))
	s.start()
	s.mustShell("berth job sweep cart")
	s.awaitExpiry()
}
