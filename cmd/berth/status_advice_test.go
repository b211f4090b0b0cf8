package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// statusLab runs commands against three servers in virtual time, of which s1 leads at first.
type statusLab struct {
	*raftnodetest.Cluster
	t    *testing.T
	dial func(context.Context, string) (net.Conn, error)
}

func withStatusLab(t *testing.T, change func(*raftnode.Config), test func(*statusLab)) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 3, change)
		defer c.Close()
		l := &statusLab{c, t, c.Network.Host("client").Dial}
		l.expect("status --wait 1m --server s1:7420", 0, "HEALTHY", "!note:", "no backup")
		l.expect("server transfer s1 --server s1:7420", 0)
		time.Sleep(time.Second)
		test(l)
		time.Sleep(time.Second) // for the dials
	})
}

// expect checks a command's exit status, and that it prints each text. If a text starts with "!", the
// command must not print the rest of it.
func (l *statusLab) expect(command string, status int, texts ...string) (output string) {
	l.t.Helper()
	var out strings.Builder
	if got := run(l.t.Context(), &cli.App{Out: &out, Err: &out, Dial: l.dial}, strings.Fields(command)); got != status {
		l.t.Errorf("berth %s: got the status %d, want %d:\n%s", command, got, status, &out)
	}
	for _, want := range texts {
		if text, absent := strings.CutPrefix(want, "!"); strings.Contains(out.String(), text) == absent {
			l.t.Errorf("berth %s: want %q, got:\n%s", command, want, &out)
		}
	}
	return out.String()
}

func TestStatusAdvice_DeadServerIsRemoved(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.Servers[2].Kill()
		l.expect("status --server s1:7420", 8, "last backup unknown")
		l.expect("server remove s3 --server s1:7420", 0)
		l.expect("status --strict --server s1:7420", 0, "HEALTHY", "no server may stop")
		l.expect("status -o jsonl --server s1:7420", 0, `"warnings":[]`, `"problems":[]`)
	})
}

func TestStatusAdvice_ForwardedPortOfPartitionedServer(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.Servers[2].Isolate(true)
		time.Sleep(5 * time.Second)
		l.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != "forwarded:1" {
				return nil, errors.New("no route")
			}
			return l.Network.Host("client").Dial(ctx, "s3:7420")
		}
		l.expect("status --server forwarded:1", 8, "cannot be checked from here", "!restore", "!s3:7420 does not respond")
	})
}

func TestStatusAdvice_LocksAfterRestore(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.Restore(l.Save())
		out := l.expect("status --strict --wait 1m --server s1:7420", 0, "grants no lock for at least 6m")
		// No other machine runs the job, so no run may report success.
		const job = "lock run job --server s1:7420 "
		const cron = job + "--quiet --conflict-exit-code 0 "
		l.expect(cron+"-- false", 5, "not started", "the cluster was restored")
		l.expect(cron+"--wait 2s -- false", 5, "not started", "the cluster was restored")
		l.expect(cron+"-o json -- false", 5)
		l.expect(job+"--conflict-exit-code 0 -- false", 5, "the cluster was restored")
		l.expect(job+"--conflict-exit-code 75 -- false", 75, "the cluster was restored")
		advice := regexp.MustCompile(`berth lock release '(.+)' --session (\d+)`).FindStringSubmatch(out)
		if advice == nil {
			l.t.Fatalf("got no command that ends the wait:\n%s", out)
		}
		release := []string{"lock", "release", advice[1], "--session", advice[2], "--server", "s1:7420"}
		if status := run(l.t.Context(), &cli.App{Out: l.t.Output(), Err: l.t.Output(), Dial: l.dial}, release); status != 0 {
			l.t.Errorf("berth %q: got the status %d, want 0", release, status)
		}
		l.expect("status --server s1:7420", 0, "!grants no lock")
	})
}

// s2 and s3 were a majority until s4 was promoted, which s3 has missed.
func TestStatusAdvice_NamesServerThatMustReturn(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.Servers[2].Kill()
		added := l.Add("s4")
		added.Start()
		time.Sleep(5 * time.Second)
		l.Servers[0].Kill()
		added.Kill()
		l.Servers[2].Start()
		time.Sleep(5 * time.Second)
		l.expect("status --server s2:7420", 8, "s2 counts 4 voters, and must reach 1 more for an election; it cannot reach s1, s4")
	})
}

func TestStatusAdvice_UnhealthyMember(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420"}, Dial: l.dial})
		if err != nil {
			l.t.Fatal(err)
		}
		defer client.Close()
		for name, failure := range map[placement.MemberID]error{"well": nil, "sick": errors.New("no database")} {
			kind := lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error { return failure }}
			member, err := client.Join(l.t.Context(), lookupclient.MemberConfig{
				Name: name, Address: string(name) + ":80", Kinds: map[string]lookupclient.Kind{"cart": kind},
			})
			if err != nil {
				l.t.Fatal(err)
			}
			defer member.Close()
		}
		l.expect("status --server s1:7420", 0, "!note:")
		for key := range 40 {
			l.expect(fmt.Sprint("place --server s1:7420 cart/", key), 0)
		}
		time.Sleep(2 * time.Second)
		l.expect("status --strict --server s1:7420", 0, " HEALTHY", "note: member sick is unhealthy")
	})
}
