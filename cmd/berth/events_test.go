package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

const allServers = " --server s1:7420,s2:7420,s3:7420"

// snapshotOften makes the servers compact their logs every few entries, so that a restart cannot replay
// the events.
func snapshotOften(c *raftnode.Config) { c.Seams.SnapshotEntries = 8 }

// join starts a member that hosts the kind cart. The returned function stops it like a crash.
func (l *statusLab) join(name placement.MemberID, kind lookupclient.Kind) (*lookupclient.Member, func()) {
	l.t.Helper()
	return l.joinWithLabels(name, kind, nil)
}

func (l *statusLab) joinWithLabels(name placement.MemberID, kind lookupclient.Kind, labels map[string]string) (*lookupclient.Member, func()) {
	l.t.Helper()
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420"}, Dial: l.dial})
	l.must(err)
	member, err := client.Join(l.t.Context(), lookupclient.MemberConfig{
		Name: name, Address: string(name) + ":80", Kinds: map[string]lookupclient.Kind{"cart": kind}, Now: func() time.Duration {
			return time.Duration(raftnodetest.Now())
		},
		Labels: labels,
	})
	l.must(err)
	return member, func() {
		member.Close()
		_ = client.Close()
	}
}

func (l *statusLab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// change sets a kind's attempts, and then writes until the running servers have a snapshot of that.
func (l *statusLab) change(kind string) {
	l.t.Helper()
	l.expect("kind set "+kind+" --attempts 7"+allServers, 0)
	for i := range 40 {
		l.expect(fmt.Sprintf("block filler/%s-%d%s", kind, i, allServers), 0)
		time.Sleep(100 * time.Millisecond)
	}
}

func (l *statusLab) restart(servers ...*raftnodetest.Server) {
	for _, s := range servers {
		s.Kill()
	}
	for _, s := range servers {
		s.Start()
	}
	l.expect("status --wait 1m"+allServers, 0)
}

// ownGaps returns the number of gaps that a server has by itself.
func (l *statusLab) ownGaps(s *raftnodetest.Server) int {
	l.t.Helper()
	list, err := apiv1.NewClusterClient(l.Dial("client", s)).ListEvents(l.t.Context(), &apiv1.ListEventsRequest{})
	l.must(err)
	return len(list.Gaps)
}

func TestEvents_Incident(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.expect("kind set cart --attempts 2"+allServers, 0)
		time.Sleep(6 * time.Second)
		l.expect("events --since 5s"+allServers, 0, "no event of the past 5s matches", "!kind-changed")

		old, stopOld := l.join("web-1", lookupclient.Kind{})
		defer stopOld()
		l.expect("place cart/1 cart/2 cart/3"+allServers, 0)
		_, crash := l.join("web-2", lookupclient.Kind{})
		l.must(old.Leave(l.t.Context()))
		for key := range 3 {
			l.expect(fmt.Sprint("lookup --history cart/", key+1, allServers), 0, "member drain")
		}
		l.expect("place cart/1"+allServers, 0)
		crash()
		time.Sleep(15 * time.Second)
		_, stop := l.join("web-2", lookupclient.Kind{})
		defer stop()
		for _, command := range []string{
			"kind set cart --strategy balanced --confirm-within 30s --require zone=a", "member cordon web-2 --force", "member uncordon web-2",
			"member drain web-2", "member undrain web-2", "member expire web-2 --wait 1m", "member block web-9 --by ann --reason leaks",
			"server transfer s2",
		} {
			l.expect(command+allServers, 0)
		}
		got := l.expect("events"+allServers, 0, "!warning", "!cart/1")
		for _, want := range []string{
			`member-joined +web-1 +\d+ +hosts cart at web-1:80`, `member-joined +web-2`, `member-draining +web-1 .* drains itself`,
			`member-left +web-1 .* left gracefully`, `member-expired +web-2 .* crashed or lost contact, and owned 1 placement\n`,
			`kind-changed +kind cart +- +strategy rendezvous -> balanced, require none -> zone=a, confirm-within default -> 30s\n`,
			`member-cordoned .* cordoned by an operator`, `member-uncordoned .* by an operator`, `member-draining .* drained by an operator`,
			`member-live .* undrained by an operator`, `member-expired .* expired by an operator`, `block-added +web-9 .* by ann: leaks`,
			`leader-changed +server s2 .* term \d+`,
		} {
			at := regexp.MustCompile(want).FindStringIndex(got)
			if at == nil {
				l.t.Fatalf("want %q next, got:\n%s", want, got)
			}
			got = got[at[1]:]
		}
		l.expect("events --since 1d --kind cart"+allServers, 0, "created, attempts 3 -> 2", "balanced", "!member-")
		l.expect("events --kind cart -o jsonl"+allServers, 0, `"oldSettings":{"name":"cart","strategy":"rendezvous"`, `"cause":"set kind"`)
		l.expect("events --member web-1 --type member-left,leader-changed"+allServers, 0, "member-left", "!web-2", "!leader")
		l.expect("events --limit 1"+allServers, 0, "leader-changed", "older events are omitted", "!web")
		l.expect("events --type placed"+allServers, 2, "must be one of member-joined")
		l.expect("events --since -1h"+allServers, 2, "must not be negative")
		l.expect("events --limit 0"+allServers, 2, "--limit")
		l.expect("events --kind no/kind"+allServers, 2, "kind")

		l.Servers[0].Kill()
		l.Servers[1].Kill()
		l.expect("events --consistency stale --server s3:7420", 0, "member-left", "it may be old")
		time.Sleep(5 * time.Second)
		l.expect("events"+allServers, 4, "--consistency stale")
		l.expect("events -o json --server s3:7420", 4, `{"error":{"reason":"NO_`, "--consistency stale")
	})
}

func TestEvents_OutageInventsNoProcess(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.join("web-1", lookupclient.Kind{})
		defer stop()
		for _, s := range l.Servers {
			s.Kill()
		}
		time.Sleep(7 * time.Second)
		for _, s := range l.Servers {
			s.Start()
		}
		time.Sleep(30 * time.Second)
		l.expect("events --member web-1"+allServers, 0, "member-superseded", "a new incarnation", "!process")
	})
}

func TestEvents_SinceTime(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.expect("kind set before --attempts 7"+allServers, 0)
		time.Sleep(3 * time.Second)
		start := time.Now()
		l.expect("kind set after --attempts 7"+allServers, 0)
		time.Sleep(3 * time.Second)
		since := func(at time.Time) string { return "events --since " + at.Format(time.RFC3339) + allServers }
		l.expect(since(start), 0, "kind after", "!kind before")
		l.expect(since(start)+" --limit 2", 0, "kind after", "!omitted")
		l.expect(since(start.Add(-time.Hour))+" --limit 1", 0, "kind after", "omitted")
		l.expect(since(time.Now()), 0, "no event since")
		l.expect(since(time.Now().Add(time.Hour)), 2, "is in the future")
		l.expect("events --since yesterday"+allServers, 0, "kind before")
		l.expect("events --since tomorrow -o json"+allServers, 2, "INVALID_ARGUMENT")
	})
}

func TestEvents_Health(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.join("well", lookupclient.Kind{})
		defer stop()
		_, stop = l.join("sick", lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error {
			return errors.New("no database")
		}})
		defer stop()
		for key := range 40 {
			l.expect(fmt.Sprint("place cart/", key, allServers), 0)
		}
		time.Sleep(30 * time.Second)
		l.expect("events --member sick"+allServers, 0, "unhealthy for kind cart", "healthy again for kind cart")
		l.expect("watch --since 1 --type member-live --count 1"+allServers, 0, "health: unhealthy for kind cart")
	})
}

func TestEvents_SurviveRestarts(t *testing.T) {
	withStatusLab(t, snapshotOften, func(l *statusLab) {
		l.change("first")
		for _, s := range l.Servers {
			l.restart(s)
		}
		l.change("second")
		l.expect("kind set after-the-snapshot --attempts 7"+allServers, 0)
		l.restart(l.Servers...)
		l.expect("watch --since 1"+allServers, 1, "INDEX_COMPACTED")
		for _, s := range l.Servers {
			out := l.expect("events --server "+s.Name+":7420", 0, "kind first", "kind second", "kind after-the-snapshot", "!warning")
			if n, gaps := strings.Count(out, "kind-changed"), l.ownGaps(s); n != 3 || gaps != 0 {
				l.t.Errorf("%s: got %d changes and %d gaps, want 3 and none", s.Name, n, gaps)
			}
		}
	})
}

func TestEvents_OtherServersFillGaps(t *testing.T) {
	withStatusLab(t, snapshotOften, func(l *statusLab) {
		l.change("first")
		l.Servers[1].Kill()
		l.change("in-flight") // the leader may still deliver this when s2 returns
		l.change("second")    // s2 skips this by a snapshot
		l.restart(l.Servers[1])
		l.restart(l.Servers[1]) // and still knows that afterwards
		l.Servers[2].Kill()
		l.expect("server remove s3 --server s1:7420", 0)
		replacement := l.Add("s4")
		replacement.Start()
		l.expect("status --wait 1m --server s4:7420", 0)
		l.change("third")
		for _, s := range []*raftnodetest.Server{l.Servers[1], replacement} {
			if gaps := l.ownGaps(s); gaps != 1 {
				l.t.Errorf("%s: got %d gaps, want 1", s.Name, gaps)
			}
			l.expect("events --server "+s.Name+":7420", 0, "kind first", "kind second", "kind third", "!warning")
		}
		l.Servers[0].Kill()
		time.Sleep(10 * time.Second)
		l.expect("events --server s4:7420", 0, "kind first", "!kind second", "kind third", "warning: events may be missing from")
		l.expect("events --server s4:7420 -o json", 0, `"lastIndex"`, `{"warning":"events may be missing`)
	})
}

func TestEvents_UnusableFile(t *testing.T) {
	withStatusLab(t, snapshotOften, func(l *statusLab) {
		path := func(server int) string { return filepath.Join(l.Servers[server].Dir, "events") }
		l.change("first")
		outdated, err := os.ReadFile(path(0))
		l.must(err)
		l.must(os.Remove(path(1)))
		l.must(os.Mkdir(path(1), 0o700)) // s2 can neither write nor read its file
		l.change("second")
		for _, s := range l.Servers {
			s.Kill()
		}
		l.must(os.WriteFile(path(0), outdated, 0o600))
		l.must(os.WriteFile(path(2), outdated[:len(outdated)/2], 0o600))
		l.restart(l.Servers...)
		l.expect("watch --since 1 --server s2:7420", 1, "INDEX_COMPACTED") // it has taken its snapshots
		l.expect("kind set third --attempts 7"+allServers, 0)
		l.expect("events --server s3:7420", 0, "kind first", "!kind second", "kind third", "warning: events may be missing from")
	})
}

func TestEvents_AfterRestore(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		l.expect("kind set before --attempts 7"+allServers, 0)
		l.Restore(l.Save())
		l.expect("status --wait 2m"+allServers, 0)
		l.expect("kind set after --attempts 7"+allServers, 0)
		l.expect("events"+allServers, 0, "!kind before", "kind after", "warning: events may be missing up to")
		time.Sleep(6 * time.Second)
		l.expect("events --since 5s"+allServers, 0, "!warning")
		l.expect("events --since "+time.Now().Format(time.RFC3339)+allServers, 0, "!warning")
	})
}

func TestStatusAdvice_OverdueAlarm(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.join("shop", lookupclient.Kind{
			Run: func(a *lookupclient.Activation) {
				_ = a.WakeBy(a.Context(), time.Now()) // without the alarm, the status has no note
				<-a.Context().Done()
			},
			Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
				return time.Time{}, errors.New("no database")
			},
		})
		defer stop()
		l.expect("place cart/1"+allServers, 0)
		time.Sleep(50 * time.Second)
		l.expect("status"+allServers, 0, "!overdue")
		time.Sleep(20 * time.Second)
		l.expect("status --strict"+allServers, 0, "note: an alarm of kind cart is overdue by 1m")
	})
}
