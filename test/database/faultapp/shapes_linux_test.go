package faultapp

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// shapes has the ways in which the command shapes talks to its database.
var shapes = []string{"autocommit", "transaction", "notification", "audit", "orm", "uuid"}

// stateless is a shape without a copy in memory.
const stateless = "stateless"

// otherShapes are not crossed with the bugs. They run as correct services, and in TestCells.
var otherShapes = []string{stateless, "version", "resend", "hook", "prepared", "escaped", "bigint", "context"}

var (
	withCommit    = []string{"transaction", "audit", "orm"}
	withoutCommit = []string{"autocommit", "notification", "uuid"}
)

// takeovers finds a late write in a transaction too, which needs its sender to commit.
const takeovers = "partition,freeze"

// bugs has the mistakes of the command shapes, with the experiments that must find them.
var bugs = []struct {
	name, foundBy string
	harmlessIn    []string
}{
	{name: "no-fence", foundBy: takeovers},
	{name: "check-then-write", foundBy: takeovers},
	{name: "no-claim", foundBy: takeovers},
	{name: "load-before-claim", foundBy: takeovers},
	{name: "rows-ignored", foundBy: takeovers},
	// A late UPDATE is rolled back, and a late COMMIT has the row's lock, for which the next load waits.
	{name: "no-order", foundBy: "reset", harmlessIn: withCommit},
	{name: "no-queue", foundBy: "concurrent"},
	{name: "save-at-shutdown", foundBy: "move"},
	{name: "ack-before-write", foundBy: "kill,reset"},
	// These two need a COMMIT.
	{name: "ack-before-commit", foundBy: "kill", harmlessIn: withoutCommit},
	{name: "commit-ignored", foundBy: "reset", harmlessIn: withoutCommit},
	{name: "stale-cache", foundBy: "move"},
	{name: "stale-in-writes", foundBy: "move"},
	{name: "stale-reads", foundBy: "move"},
	{name: "blank-copy", foundBy: "reset"},
	{name: "read-during-load", foundBy: "reset"},
}

func (r *rig) shape(shape, bug string) []string {
	write, address, source := "POST /lists/{key} {value}", r.postgres, r.postgresURL()
	var more []string
	switch shape {
	case "audit":
		address, source = r.mariadb, "root@tcp({database})/"+r.newSchema(r.mariaDB)
	case "escaped":
		address, source = r.mariadb, "root@tcp({database})/"+r.newSchema(r.mariaDB)+"?interpolateParams=true"
		more = []string{"--prepare", "echo KEY=$(sed 's/^[0-7]./5c/' /proc/sys/kernel/random/uuid)"} // half have a backslash
	case "bigint":
		write = "POST /lists/{key}"
		more = []string{"--prepare", "echo KEY=$(date +%s%N)"}
	case "orm", "resend":
		write = "POST /lists/{key}" // a counter, so that its UPDATE has neither the key nor a value
	case "uuid":
		more = []string{"--prepare", "echo KEY=$(cat /proc/sys/kernel/random/uuid)"}
	}
	return withFlags([]string{
		"--write", write, "--read", "GET /lists/{key}", "--database", address,
		"--", r.build("test/database/faultapp/shapes"), "-listen", "{listen}", "-database", source, "-shape", shape, "-bug", bug,
	}, more...)
}

// TestShapes crosses the bugs with the shapes. Its sample has one correct shape, and every fourth bug
// in one shape.
func TestShapes(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	seed := testseed.Get(t)
	run := func(shape, bug string, test func(r *rig, args []string)) {
		for n := range *runs {
			t.Run(fmt.Sprint(shape, "-", bug, "-", n), func(t *testing.T) {
				t.Parallel()
				r := d.newRig(t)
				test(r, r.shape(shape, bug))
			})
		}
	}
	for _, shape := range sampleOf(slices.Concat(shapes, otherShapes), seed) {
		run(shape, correct, func(r *rig, args []string) { r.wantCompletePass(withSampleOfFaults(args, seed), shape) })
	}
	for i, bug := range bugs {
		turn := seed + uint64(i)
		if turn%4 != 0 && !longtest.Full() {
			continue
		}
		harmful := slices.DeleteFunc(slices.Clone(shapes), func(s string) bool { return slices.Contains(bug.harmlessIn, s) })
		for _, shape := range sampleOf(harmful, turn/4) {
			run(shape, bug.name, func(r *rig, args []string) { r.wantVerdict(withFlags(args, "--faults", bug.foundBy), 8, "failed") })
		}
	}
}

// The manual's timeout of idle transactions is shorter than a takeover with many keys. A busy machine
// can make it shorter than any takeover, so this is no part of the sample.
func TestShapes_TransactionTimeout(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	d := startDatabases(t)
	withTimeout := func(r *rig, bug, timeout string) []string {
		args := r.shape("transaction", bug)
		args[slices.Index(args, "-database")+1] += "&idle_in_transaction_session_timeout=" + timeout
		return withFlags(args, "--faults", "freeze")
	}
	r := d.newRig(t)
	r.wantVerdict(withTimeout(r, "check-then-write", "5s"), 8, "failed")

	r = d.newRig(t)
	got := r.run(withTimeout(r, correct, "1s")...)
	if got.Verdict != "inconclusive" || !strings.Contains(got.Why, "timeout of idle transactions") {
		t.Errorf("got %+v, want the reason why the database has aborted each write", got)
	}
}

// sampleOf returns one of the names, or all of them in a long test.
func sampleOf(names []string, seed uint64) []string {
	if longtest.Full() {
		return names
	}
	return []string{names[seed%uint64(len(names))]}
}

// withSampleOfFaults selects a third of a correct service's run, or all of it in a long test. Each third
// surveys the load.
func withSampleOfFaults(args []string, seed uint64) []string {
	thirds := sampleOf([]string{"concurrent,move,kill,partition,deploy", "reset", "freeze"}, seed)
	return withFlags(args, "--faults", strings.Join(thirds, ","))
}

var loadRisk = regexp.MustCompile(`during its load|in a load`)

// wantCompletePass also checks that the run reports a load if and only if the shape has one.
func (r *rig) wantCompletePass(args []string, shape string) {
	got := r.wantVerdict(args, 0, "passed")
	if shape != stateless {
		// A busy machine can keep a run from reaching a cell, so only a long test requires them all.
		isMissedCell := func(line string) bool { return !longtest.Full() && strings.HasPrefix(line, "a statement of") }
		if lines := slices.DeleteFunc(got.NotTested, isMissedCell); len(lines) > 0 {
			r.T.Errorf("not tested: %q, want everything tested", lines)
		}
		return
	}
	r.wantText(fmt.Sprint(got.NotTested), "a load", "{database}")
	r.wantText(r.Read("berth-faults/latest/report.html"), "not tested: a load")
	for _, e := range got.Experiments {
		if loadRisk.MatchString(e.Detail) {
			r.T.Errorf("%s reports %q, want no load", e.Name, e.Detail)
		}
	}
}
