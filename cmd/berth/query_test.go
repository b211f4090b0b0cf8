package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// queries has each command that reads the state.
var queries = []string{
	"lookup cart/0", "lookup cart/none", "lookup cart/0 room/0 cart/none",
	"list --all", "list --all --kind room", "list --all --member m1", "list --all --prefix 1", "list --unsettled", "list --kept --all",
	"count", "count --by kind,member", "count cart --by phase --prefix 1", "count --kept --by member",
	"member list", "kind list", "block list", "alarm list --all", "alarm list --overdue",
	"lock list", "lock list --limit 1 --page l0", "lock get l0", "lock get none", "lock sessions",
}

type queryResult struct {
	status         int
	stdout, stderr string
}

// query runs a command line in this process, against the servers of c, if any.
func query(t testing.TB, c lookupclient.Config, line string, more ...string) queryResult {
	var stdout, stderr strings.Builder
	args := append(strings.Fields(line), more...)
	if c.Servers != nil {
		args = append(args, "--server", strings.Join(c.Servers, ","))
	}
	status := run(t.Context(), &cli.App{In: strings.NewReader(""), Out: &stdout, Err: &stderr, Dial: c.Dial}, args)
	return queryResult{status, stdout.String(), stderr.String()}
}

func queryFile(t testing.TB, file, line string) queryResult {
	return query(t, lookupclient.Config{}, line, "--snapshot", file)
}

// notInState matches the JSON fields that describe the read, or that only the leader knows.
var notInState = regexp.MustCompile(`,"read":\{[^}]*\}|,"(leaseLeft|left)":"[^"]*"`)

// state returns the exit status and the sorted JSON lines.
func (r queryResult) state() string {
	return fmt.Sprint(r.status, slices.Sorted(strings.Lines(notInState.ReplaceAllString(r.stdout, ""))))
}

// randomCluster starts a cluster with some records of each type.
func randomCluster(t *testing.T, r *rand.Rand) *lookuptest.Cluster {
	c := lookuptest.Start(t, lookuptest.Config{Servers: 3})
	kind := lookupclient.Kind{
		Run:   func(a *lookupclient.Activation) { <-a.Context().Done() },
		Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) { return time.Time{}, nil },
	}
	for i := range 2 + r.IntN(3) {
		name := fmt.Sprint("m", i)
		c.Join(lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{"cart": kind, "room": kind}})
	}
	for _, format := range []string{"place cart/%d", "place room/%d --keep", "block cart/b%d", "lock acquire l%d --shared --ttl 5m", "lock acquire l%d --shared --ttl 4m"} {
		for i := range 2 + r.IntN(12) {
			if got := query(t, c.Config("cli"), fmt.Sprintf(format, i)); got.status != 0 {
				t.Fatalf("%s: %+v", format, got)
			}
		}
	}
	for i := range 1 + r.IntN(9) {
		id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
		err := c.Client().Reach(t.Context(), id, func(ctx context.Context, p lookupclient.Placement) error {
			return c.Member(string(p.Member)).Do(ctx, id, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
				return a.WakeBy(ctx, time.Now().Add(time.Duration(1+r.IntN(9))*time.Hour))
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(5 * time.Second) // every server has applied all of it
	return c
}

// A file, and a server without a majority, give the results that the cluster gave.
func TestQuery_SameAsLive(t *testing.T) {
	for stream := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			c := randomCluster(t, rand.New(rand.NewPCG(testseed.Get(t), stream)))
			config, saved, rescued := c.Config("cli"), filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
			live := map[string]queryResult{}
			for _, q := range queries {
				live[q] = query(t, config, q+" -o jsonl")
			}
			query(t, config, "snapshot save", saved)
			for _, server := range slices.Delete(c.Servers(), int(stream), int(stream)+1) {
				c.Kill(server)
			}
			if got := query(t, config, "member list"); got.status != cli.ExitUnavailable {
				t.Errorf("without a majority: %+v, want an unavailable cluster", got)
			}
			query(t, config, "snapshot save --consistency stale", rescued)
			for _, from := range [][]string{{"--snapshot", saved}, {"--snapshot", rescued}, {"--consistency", "stale"}} {
				for _, q := range queries {
					if got := query(t, config, q+" -o jsonl", from...); got.state() != live[q].state() {
						t.Errorf("%s %s:\ngot  %+v\nwant %+v", q, from, got, live[q])
					}
				}
				for _, q := range append([]string{"lookup cart/0 --explain"}, queries...) {
					if got := query(t, config, q, from...); !staleNote.MatchString(got.stderr) {
						t.Errorf("%s %s: %+v, want a note with the index", q, from, got)
					}
				}
			}
		})
	}
}

var staleNote = regexp.MustCompile(`at index [1-9]\d*; it may be old`)

// A script may pass an optional filter as --prefix "$PREFIX", and parse standard error for the reason.
func TestQuery_NoWarningBesideJSONError(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a")
	writeSnapshot(t, file, 10)
	for _, format := range []string{"json", "jsonl"} {
		got := queryFile(t, file, "list --prefix= --cluster other -o "+format)
		if !strings.HasPrefix(got.stderr, `{"error":`) || strings.Count(got.stderr, "\n") != 1 {
			t.Errorf("-o %s: got %q, want only the error", format, got.stderr)
		}
	}
}

func TestQuery_Messages(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a")
	writeSnapshot(t, file, 10)
	for _, tt := range []struct {
		line   string
		status int
		want   string
	}{
		{"list --kind crat", 0, `no kind "crat"`},
		{"list --kept --member m9", 0, `no member "m9"`},
		{"alarm list --kind crat", 0, `no kind "crat"`},
		{"list --prefix cart/eu", 0, "--kind cart --prefix eu"},
		{"count crat", 0, `no kind "crat"`},
		{"count cart/eu", cli.ExitUsage, "berth count cart --prefix eu"},
		{"count --by zone", cli.ExitUsage, "label:NAME"},
		{"count --by label:zone", 0, `for the label "zone"`},
		{"count --kind room --kind cart", cli.ExitUsage, "--kind is repeated"},
		{"list --member=", cli.ExitUsage, "--member is empty"},
		{"list --kind cart --prefix= --all -o jsonl", cli.ExitUsage, "--prefix is empty"},
		{"plan --replace-all --kind=", cli.ExitUsage, "--kind is empty"},
		{"count cart/", cli.ExitUsage, "try berth count cart\n"},
		{"list --limit 3", 0, "7 more"},
		{"kind list -o csv", cli.ExitUsage, "only count, list, lookup and member list"},
		{"lookup cart/1 --explain -o csv", cli.ExitUsage, "cannot be combined"},
		{"lookup cart/1 -o csv", cli.ExitNotFound, "error: NOT_PLACED"},
		{"list --cluster other", cli.ExitOther, "belongs to cluster old"},
		{"lookup cart/1 --history", cli.ExitUsage, "no history"},
		{"lookup cart/1 --min-index 11", cli.ExitUnavailable, "at index 10"},
		{"lookup cart/1 --max-staleness 1h", cli.ExitUnavailable, "TOO_STALE"},
		{"lookup cart/1 -o json", cli.ExitNotFound, `"staleIndex":"10"`},
	} {
		if got := queryFile(t, file, tt.line); got.status != tt.status || !strings.Contains(got.stderr, tt.want) {
			t.Errorf("%s: %+v, want status %d and %q", tt.line, got, tt.status, tt.want)
		}
	}
	if got := queryFile(t, file, "list --kind cart --member m1 --prefix x"); strings.Contains(got.stderr, "there is no") {
		t.Errorf("a known kind and member: %+v, want no note about them", got)
	}
}

// Through ssh, berth cannot tell whether a script merges both streams, and parses them as one document.
func TestQuery_JSONHasNoAdvice(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a")
	writeSnapshot(t, file, 80)
	// A query of a file always ends with a note that its state may be old.
	ageNote := regexp.MustCompile(`\A\{"note":.* index .*\n\z`)
	for _, line := range []string{
		"list -o json",
		"list --sort epoch -o json",
		"count --by label:zone -o json",
	} {
		if got := queryFile(t, file, line); got.status != 0 || !ageNote.MatchString(got.stderr) {
			t.Errorf("%s: got status %d and %q, want only the note on the file's age", line, got.status, got.stderr)
		}
	}
}

func TestQuery_PageOfAnEarlierCommand(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a")
	writeSnapshot(t, file, 80)
	first := queryFile(t, file, "list -o jsonl")
	second := queryFile(t, file, "list -o jsonl "+regexp.MustCompile(`--page [^,]+`).FindString(first.stderr))
	if got, want := first.stdout+second.stdout, queryFile(t, file, "list -o jsonl --all").stdout; got != want || strings.Count(got, "\n") != 80 {
		t.Errorf("two pages:\n%s\nwant these 80 lines:\n%s", got, want)
	}
}

func TestQuery_OldAndCorruptFiles(t *testing.T) {
	files, _ := filepath.Glob("../../snapshot/testdata/*.berth")
	if len(files) == 0 {
		t.Fatal("no snapshots in testdata")
	}
	for _, file := range files {
		for _, q := range queries {
			if got := queryFile(t, file, q); !staleNote.MatchString(got.stderr) {
				t.Errorf("%s in %s: %+v, want a result", q, file, got)
			}
		}
	}
	state, file := sampleState(t), filepath.Join(t.TempDir(), "a")
	flipped := slices.Clone(state)
	flipped[len(state)/2] ^= 1
	for _, data := range [][]byte{nil, state[:len(state)-1], flipped} {
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := queryFile(t, file, "list"); got.status != cli.ExitCheckFailed || got.stdout != "" || !strings.Contains(got.stderr, file) {
			t.Errorf("%d corrupt bytes: %+v, want only an error that names the file", len(data), got)
		}
	}
}

func BenchmarkSnapshotFile(b *testing.B) {
	file := filepath.Join(b.TempDir(), "a")
	writeSnapshot(b, file, 1_000_000)
	for name, line := range map[string]string{
		"verify": "snapshot verify",
		"lookup": "lookup cart/0-0000000000000000 --snapshot",
		"count":  "count --by kind,member,phase --snapshot",
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if got := query(b, lookupclient.Config{}, line, file); got.status != 0 {
					b.Fatal(got)
				}
			}
		})
	}
}
