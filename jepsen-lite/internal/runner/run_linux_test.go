package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/lease"
)

// berth builds the real binary, once.
var berth = sync.OnceValues(func() (string, error) {
	path := filepath.Join(built, "berth")
	return path, proctest.Install(path, false)
})

// built is a directory that is removed after the tests.
var built string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		var err error
		if built, err = scratch.New("", "berth-test"); err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(built) }()
		return scratch.Tests(m) // these tests are not about a slow disk
	}())
}

// short returns a run with the given faults that is short enough for a regular test.
func short(t *testing.T, faults ...nemesis.Fault) Config {
	t.Helper()
	binary, err := berth()
	must.Succeed(t, err)
	root := t.TempDir()
	t.Cleanup(func() {
		if t.Failed() {
			keepRunDirectory(t, root)
		}
	})
	return Config{
		Scenario: Scenario{Name: "test", Servers: 3, Faults: faults}, Seed: testseed.Get(t) % 1000, Duration: 4500 * ms,
		Root: root, Binary: binary, Command: []string{"fault"}, Note: t.Logf,
	}
}

// keepRunDirectory copies a failed test's run directory to .ci/failed. It does not use t.ArtifactDir,
// because that needs the flag -artifacts, with which go test caches no result.
func keepRunDirectory(t *testing.T, dir string) {
	kept := proctest.RepoPath(filepath.Join(".ci/failed", t.Name(), filepath.Base(dir)))
	if err := errors.Join(os.RemoveAll(kept), os.CopyFS(kept, os.DirFS(dir))); err != nil {
		t.Log(err)
	}
	t.Logf("the run directory is in %s", kept)
}

// checkPasses runs and checks c. It also fails if the history silently lacks data that a checker needs.
func checkPasses(t *testing.T, c Config) *Report {
	t.Helper()
	t.Logf("seed %d", c.Seed)
	report, err := Run(t.Context(), c)
	must.Succeed(t, err)
	results, err := Judge(report.Dir)
	must.Succeed(t, err)
	if !results.Passed {
		t.Errorf("%s", Verdict(results))
	}
	for _, x := range results.Checkers {
		t.Logf("%s: %s, looked at %d", x.Checker, x.Valid, x.Looked)
		if x.Valid == check.Idle && slices.Contains([]string{"terms", "positions", "log", "requests"}, x.Checker) {
			t.Errorf("%s is idle, want it to check something", x.Checker)
		}
	}
	return report
}

// checkFaultTimes verifies that each fault was printed with the time that it has in the history, and
// thus in the HTML report.
func checkFaultTimes(t *testing.T, report *Report, printed []float64) {
	t.Helper()
	h, err := history.Open(report.Dir.History())
	must.Succeed(t, err)
	for _, f := range h.Faults {
		want := time.Duration(f.At - f.V.Took).Seconds()
		// A time that counts from the start of the faults would differ by at least steadyWindow.
		matches := func(got float64) bool { return math.Abs(got-want) < steadyWindow.Seconds()/2 }
		if !f.V.Ends && !slices.ContainsFunc(printed, matches) {
			t.Errorf("printed times = %v, want %.2f for %s", printed, want, f.V.Kind)
		}
	}
}

func TestRun_ProcessFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	c := short(t,
		fault(nemesis.Kill, nemesis.Leader, 300*ms, 800*ms), fault(nemesis.Pause, nemesis.Follower, 300*ms, 800*ms), fault(nemesis.Kill, nemesis.Member, 300*ms, 800*ms))
	c.Duration = 5500 * ms // enough for two faults, whatever the gap between them
	var mu sync.Mutex
	var printed []float64
	c.Note = func(format string, args ...any) {
		line := fmt.Sprintf(format, args...)
		t.Log(line)
		var seconds float64
		if _, err := fmt.Sscanf(line, "%fs", &seconds); err == nil {
			mu.Lock()
			defer mu.Unlock()
			printed = append(printed, seconds)
		}
	}
	report := checkPasses(t, c)
	checkFaultTimes(t, report, printed)
	if len(report.Steps) < 2 {
		t.Errorf("faults = %v, want at least two", report.Steps)
	}
	checkPinned(t, report)
	checkObserved(t, report)
}

// Client processes are paused for longer than every lease, and killed. They use the same identities
// as the other clients.
func TestRun_ClientFaults(t *testing.T) {
	longtest.Skip(t)
	c := short(t, fault(nemesis.Pause, nemesis.Client, 2700*ms, 2800*ms), fault(nemesis.Kill, nemesis.Client, 300*ms, 800*ms))
	c.Duration = 7500 * ms // enough for both faults, whatever the gap between them
	for seed := range uint64(1000) {
		if steps := nemesis.Plan(c.Scenario.Faults, false, seed, c.Duration); len(steps) < 2 || steps[0].Kind == steps[1].Kind {
			t.Fatalf("seed %d: steps = %v, want two kinds first", seed, steps)
		}
	}
	report := checkPasses(t, c)
	h, err := history.Open(report.Dir.History())
	must.Succeed(t, err)
	at := map[string]int64{} // time of the first event of each kind
	for _, p := range h.Processes {
		if p.V.Name == "a1" && at[p.V.What] == 0 {
			at[p.V.What] = p.At
		}
	}
	stopped, resumed := at[history.ProcessStop], at[history.ProcessGoOn]
	if resumed-stopped < int64(2700*ms) || at[history.ProcessKill] == 0 {
		t.Fatalf("events of a1 = %v, want a pause of 2.7s and a kill", at)
	}
	meanwhile, later, incarnations, both := 0, 0, map[string]bool{}, map[string]int{}
	for _, op := range h.Ops {
		life, ofA1 := strings.CutPrefix(op.Client, "a1.")
		if ofA1 && op.Outcome == history.OutcomeOK {
			life, _, _ = strings.Cut(life, ".")
			incarnations[life] = true
			both[op.Identity] |= 1
		} else if op.Client == "common" && op.Outcome == history.OutcomeOK {
			both[op.Identity] |= 2
		}
		switch {
		case !ofA1 || op.Begin <= stopped: // the signal was sent before it was recorded
		case op.Begin < resumed-int64(100*ms):
			meanwhile++
		case op.Begin > resumed && op.Outcome == history.OutcomeOK:
			later++
		}
	}
	if meanwhile > 0 || later == 0 || len(incarnations) < 2 || !slices.Contains(slices.Collect(maps.Values(both)), 3) {
		t.Errorf("a1 invoked %d operations while paused, and completed %d afterwards; incarnations with results: %v; callers by identity: %v; want 0, some, two and a shared identity", meanwhile, later, incarnations, both)
	}
}

// checkObserved checks that each server was seen with a valid read lease and with a recomputed digest,
// and that its final reads were followed by reads from another server.
func checkObserved(t *testing.T, report *Report) {
	t.Helper()
	h, err := history.Open(report.Dir.History())
	must.Succeed(t, err)
	var last []string // the servers of the final reads, in order
	for _, op := range h.Ops {
		if op.Final && (len(last) == 0 || last[len(last)-1] != op.Server) {
			last = append(last, op.Server)
		}
	}
	if len(last) != len(h.Run.Servers)+1 || last[0] != last[len(last)-1] {
		t.Errorf("final reads went to %v, want each server and then the first again", last)
	}
	for _, name := range h.Run.Servers {
		if !slices.ContainsFunc(h.Servers, func(s history.Timed[history.Server]) bool { return s.V.Name == name && s.V.LeaseUntil > s.At }) {
			t.Errorf("no read lease of %s was observed", name)
		}
		if !slices.ContainsFunc(h.Digests, func(d history.Timed[history.Digest]) bool { return d.V.Server == name && d.V.Recomputed }) {
			t.Errorf("no recomputed digest of %s", name)
		}
	}
}

// checkPinned checks that each member owned its pinned identity when the faults began, so that a
// partitioned member has something to lose.
func checkPinned(t *testing.T, report *Report) {
	t.Helper()
	h, err := history.Open(report.Dir.History())
	must.Succeed(t, err)
	i := slices.IndexFunc(h.Phases, func(p history.Timed[history.Phase]) bool { return p.V.Name == history.PhaseFaults })
	owner := map[string]string{}
	for _, op := range h.Ops { // sorted by Begin
		if op.F == history.Place && op.Outcome == history.OutcomeOK && op.End < h.Phases[i].At {
			owner[op.Identity] = op.Answer.Member
		}
	}
	for _, m := range h.Run.Members {
		if got := owner[identityKind+"/kept-"+m]; got != m {
			t.Errorf("the identity pinned to %s is owned by %q when the faults start, want that member", m, got)
		}
	}
}

func TestRun_ClocksNeedSource(t *testing.T) {
	checkUnavailable(t, short(t, fault(nemesis.Drift, nemesis.Everyone, 800*ms, 1200*ms)), "source")
}

// checkUnavailable checks that a run with an unmet requirement names it and leaves nothing behind.
func checkUnavailable(t *testing.T, c Config, word string) {
	t.Helper()
	report, err := Run(t.Context(), c)
	if _, ok := errors.AsType[*UnavailableError](err); !ok || !strings.Contains(err.Error(), word) {
		t.Fatalf("Run: %v, want an UnavailableError", err)
	}
	if left := names(t, c.Root); len(left) > 0 || report.Dir.Path() != "" || len(report.Steps) > 0 {
		t.Errorf("leftover files = %v, report = %+v; want neither", left, report)
	}
}

func TestRun_CancelDuringBuild(t *testing.T) {
	c := short(t, fault(nemesis.Drift, nemesis.Everyone, 800*ms, 1200*ms))
	c.Source = "../../.."
	ctx, cancel := context.WithCancel(t.Context())
	c.Note = func(format string, _ ...any) {
		if strings.HasPrefix(format, "building") {
			cancel()
		}
	}
	begin := time.Now()
	if _, err := Run(ctx, c); err == nil || ctx.Err() == nil {
		t.Errorf("Run = %v, want an error after cancellation", err)
	}
	if left := names(t, c.Root); len(left) > 0 || time.Since(begin) > 10*time.Second {
		t.Errorf("leftover files = %v after %v, want none within 10s", left, time.Since(begin))
	}
}

func TestRun_CancelCleansUp(t *testing.T) {
	c := short(t, fault(nemesis.Pause, nemesis.Leader, 3*time.Second, 4*time.Second))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.Note = func(format string, args ...any) {
		if strings.Contains(format, "recovered") {
			t.Error("the run was not canceled")
		}
		if strings.HasPrefix(fmt.Sprintf(format, args...), " ") {
			if ctx.Err() == nil && len(processesOf(t, c.Binary)) == 0 {
				t.Error("found no process during the run, want some")
			}
			cancel() // while the leader is paused
		}
	}
	report, err := Run(ctx, c)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Run = %v, want context.Canceled", err)
	}
	h, err := history.Open(report.Dir.History())
	must.Succeed(t, err)
	if h.End == nil || h.End.V.Error == "" {
		t.Errorf("End = %+v, want an error", h.End)
	}
	for _, l := range h.Leaks {
		if l.V.Goroutines+l.V.Processes+l.V.Namespaces+l.V.Files > 0 {
			t.Errorf("leaks = %+v, want none", l.V)
		}
	}
	if len(h.Leaks) == 0 {
		t.Error("the history has no leak check")
	}
	if left := processesOf(t, c.Binary); len(left) > 0 {
		t.Errorf("still running: %q", left)
	}
}

// processesOf returns the command lines of the running processes that were started as binary.
func processesOf(t *testing.T, binary string) (found []string) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil || len(files) == 0 {
		t.Errorf("list processes: found %d, %v", len(files), err)
	}
	for _, file := range files {
		b, _ := os.ReadFile(file) // the process may have exited
		if args := strings.Split(string(b), "\x00"); args[0] == binary {
			found = append(found, strings.Join(args, " "))
		}
	}
	return found
}

// Socket paths stay short regardless of TMPDIR.
func TestRun_LongTMPDIR(t *testing.T) {
	longtest.Skip(t)
	dir := filepath.Join(t.TempDir(), strings.Repeat("deep/", 20))
	must.Succeed(t, os.MkdirAll(dir, 0o700))
	t.Setenv("TMPDIR", dir)
	c := short(t)
	c.Duration = 2 * time.Second
	checkPasses(t, c)
}

func TestRun_MissingBinary(t *testing.T) {
	c := short(t)
	c.Binary = filepath.Join(t.TempDir(), "nothing")
	if _, err := Run(t.Context(), c); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Run = %v, want ErrNotExist", err)
	}
}

func TestConfig_Validate(t *testing.T) {
	err := Config{Duration: time.Second, Tier: 4, Members: 10, Lockers: 10, Clients: 100}.Validate()
	for _, word := range []string{"scenario", "duration", "tier", "directory", "binary", "members", "lock holders", "clients"} {
		if err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("want %s in the error %v", word, err)
		}
	}
	c := Config{Scenario: Scenario{Name: "x", Servers: 3, Faults: partitions}, Tier: 2, Root: "x", Binary: "x"}
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "needs tier 3") {
		t.Errorf("network faults in tier 2: got %v, want an error that asks for tier 3", err)
	}
	for name, least := range map[string]string{"clocks-beyond": "7.3s", "server-clocks-beyond": "7.3s", "locks-unfenced": "7.3s", "stale-lookups": "7.3s"} {
		beyond, _ := Find(name)
		c := Config{Scenario: beyond, Duration: 5 * time.Second, Lockers: 1, Root: "x", Binary: "x"}
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), name+" needs "+least) {
			t.Errorf("short run: got %v, want an error with the minimum duration", err)
		}
		if err := c.Validate(); strings.Contains(err.Error(), "needs two") != beyond.Unfenced {
			t.Errorf("%s with one lock holder: got %v, want a second one required: %t", name, err, beyond.Unfenced)
		}
	}
}

// A deliberately unsafe fault lasts until another holder can get the lease, even if a new leader
// restarts the wait for it.
func TestScenarios_UnsafeOutlastLeases(t *testing.T) {
	const election = time.Second
	for _, s := range Scenarios() {
		for _, f := range s.Faults {
			if wait := 2*lease.Stretch(memberTTL) + election; len(s.Breaks) > 0 && f.Least < wait {
				t.Errorf("%s: %s of a %s lasts %v, want at least %v", s.Name, f.Kind, f.Target, f.Least, wait)
			}
		}
	}
}

// A paused server resumes only after the others consider its read lease expired. Before that it
// could not serve a stale read.
func TestScenarios_PausesOutlastReadLeases(t *testing.T) {
	k := &cluster{config: &Config{Tier: 2}}
	var err error
	if k.dir, err = rundir.Create(t.TempDir(), "test", 1, time.Now()); err != nil {
		t.Fatal(err)
	}
	if k.hosts, err = openHosts(k.config, nil, 1); err != nil {
		t.Fatal(err)
	}
	server, err := k.newServerLocked(nil, 1, false)
	must.Succeed(t, errors.Join(err, k.hosts.close()))
	lasts := raftnode.ReadLeaseDefault
	if i := slices.Index(server.Args, "--read-lease"); i >= 0 {
		lasts, _ = time.ParseDuration(server.Args[i+1])
	}
	for _, s := range Scenarios() {
		for _, f := range s.Faults {
			if of := f.Target == nemesis.Leader || f.Target == nemesis.Follower; of && f.Kind == nemesis.Pause && f.Most <= lease.Stretch(lasts) {
				t.Errorf("%s: a %s is paused for at most %v, want more than its read lease of %v", s.Name, f.Target, f.Most, lease.Stretch(lasts))
			}
		}
	}
}

func TestScenarios_Valid(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range Scenarios() {
		if err := (Config{Scenario: s, Root: "x", Binary: "x"}).Validate(); err != nil || s.About == "" || seen[s.Name] {
			t.Errorf("%s: Validate = %v, About = %q; want a valid, described and unique scenario", s.Name, err, s.About)
		}
		seen[s.Name] = true
		if found, ok := Find(s.Name); !ok || found.About != s.About {
			t.Errorf("Find(%s) did not return that scenario", s.Name)
		}
	}
	if _, ok := Find("nothing"); ok {
		t.Error("Find of an unknown scenario succeeded")
	}
}

func TestUnknownServer(t *testing.T) {
	for _, tt := range []struct {
		reason  apiv1.Reason
		message string
		want    bool
	}{
		{apiv1.ReasonInvalidArgument, `there is no server "s2"`, true},
		{apiv1.ReasonInvalidArgument, "s2 leads and cannot hand over: there is nobody", false},
		{apiv1.ReasonUnreachable, "no server could be reached: 127.0.0.1:1: connection refused", false},
	} {
		if got := unknownServer(fmt.Errorf("remove: %w", &lookupclient.Error{Reason: tt.reason, Message: tt.message})); got != tt.want {
			t.Errorf("%s %s: %t, want %t", tt.reason, tt.message, got, tt.want)
		}
	}
}

func TestOpenHosts_DistinctPorts(t *testing.T) {
	h, err := openHosts(&Config{Tier: 2, Seed: 1}, hostNames(3, 1, 1, 0), 3)
	must.Succeed(t, err)
	defer func() { _ = h.close() }()
	seen := map[string]bool{}
	for i := range 3 {
		for _, a := range func() []string { g, r, w := h.addresses("s1", i); return []string{g, r, w} }() {
			if _, _, err := net.SplitHostPort(a); err != nil || seen[a] {
				t.Errorf("address %q: %v, duplicate %t; want it valid and unique", a, err, seen[a])
			}
			seen[a] = true
		}
	}
	if _, err := h.Degrade(nil); err == nil {
		t.Error("Degrade without a network succeeded, want an error")
	}
}
