package faultapp

import (
	"fmt"
	"slices"
	"testing"

	table "github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// fault identifies a row of the table.
type fault struct {
	experiment string
	phase      table.Phase
	fate       table.Fate
	meanwhile  table.Meanwhile
}

func faultOf(r *table.Row) fault { return fault{r.Experiment, r.Phase, r.Fate, r.Meanwhile} }

// cellBug is a bug that passes all earlier rows of its experiment, and must fail in this one.
type cellBug struct {
	fault
	shape, bug string
}

var cellBugs = []cellBug{
	{fault{"concurrent", table.Write, table.Late, table.WritesWait}, "autocommit", "no-queue"},
	{fault{"reset", table.Write, table.Discarded, table.Nothing}, "prepared", "commit-ignored"},
	{fault{"reset", table.Write, table.ResponseLost, table.Nothing}, "resend", "repeat-change"},
	{fault{"reset", table.Write, table.Discarded, table.WritesWait}, "autocommit", "waiter-skips-load"},
	{fault{"reset", table.Write, table.ResponseLost, table.WritesWait}, "version", "conflict-ignored"},
	{fault{"reset", table.Write, table.LateBroken, table.WritesFollow}, "hook", "no-fence"},
	{fault{"reset", table.Write, table.LateBroken, table.WritesWait}, "autocommit", "stop-only"},
	{fault{"reset", table.Write, table.LateBroken, table.Reload}, "version", "resend-assumed"},
	{fault{"reset", table.FirstWrite, table.Discarded, table.Nothing}, "autocommit", "create-error-ignored"},
	{fault{"reset", table.FirstWrite, table.Discarded, table.WritesFollow}, "version", "exists-assumed"},
	{fault{"reset", table.FirstWrite, table.ResponseLost, table.WritesFollow}, "resend", "repeat-first-change"},
	{fault{"reset", table.FirstWrite, table.LateBroken, table.WritesFollow}, "autocommit", "first-write-unfenced"},
	{fault{"reset", table.FirstWrite, table.LateBroken, table.Reload}, "version", "first-resend-assumed"},
	{fault{"reset", table.Load, table.Discarded, table.WritesFollow}, "escaped", "blank-copy"},
	{fault{"reset", table.Load, table.Discarded, table.ReadWaits}, "bigint", "read-during-load"},
	{fault{"reset", table.Load, table.ResponseLost, table.WritesFollow}, "autocommit", "strict-claim"},
	{fault{"reset", table.Load, table.LateBroken, table.WritesFollow}, "autocommit", "load-saves"},
	{fault{"reset", table.FirstLoad, table.LateBroken, table.WritesFollow}, "autocommit", "create-overwrites"},
	{fault{"reset", table.Read, table.LateBroken, table.WritesFollow}, "autocommit", "read-saves"},
	{fault{"reset", table.Deactivation, table.LateBroken, table.WritesFollow}, "autocommit", "hook-unfenced"},
	{fault{"partition", table.Write, table.Late, table.Takeover}, "autocommit", "load-before-claim"},
	{fault{"freeze", table.Write, table.Late, table.Takeover}, "autocommit", "no-claim"},
	{fault{"freeze", table.FirstWrite, table.Late, table.Takeover}, "autocommit", "new-key-unclaimed"},
	// A broken connection rolls these four back, so reset cannot find them.
	{fault{"freeze", table.Load, table.Late, table.Takeover}, "transaction", "load-saves"},
	{fault{"freeze", table.FirstLoad, table.Late, table.Takeover}, "transaction", "create-overwrites"},
	{fault{"freeze", table.Read, table.Late, table.Takeover}, "transaction", "read-saves"},
	{fault{"freeze", table.Deactivation, table.Late, table.Takeover}, "transaction", "hook-unfenced"},
	{fault{"freeze", table.Write, table.Discarded, table.Takeover}, "version", "retry-unchecked"},
}

// withoutBug says why no known bug needs a row.
var withoutBug = map[fault]string{
	{"reset", table.FirstLoad, table.Discarded, table.WritesFollow}: "a failed load leaves an empty copy at worst, which is right for a new key",
	{"reset", table.FirstLoad, table.ResponseLost, table.WritesFollow}: "a repeated load finds the empty row that the first has created, " +
		"and no write precedes it",
	{"freeze", table.Write, table.ResponseLost, table.Takeover}: "the sender sees the same error as for a discarded statement, " +
		"so a resent write that passes the fence has already failed in that row",
}

func TestCells_EachHasABug(t *testing.T) {
	for _, row := range table.Rows {
		f := faultOf(row)
		hasBug := slices.ContainsFunc(cellBugs, func(b cellBug) bool { return b.fault == f })
		if hasReason := withoutBug[f] != ""; hasBug == hasReason {
			t.Errorf("%s in %s: has a bug: %t, has a reason for none: %t; want one of them", row, row.Experiment, hasBug, hasReason)
		}
	}
}

// TestCells checks which fault finds each bug. Its sample has every sixth bug.
func TestCells(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	seed := testseed.Get(t)
	for i, b := range cellBugs {
		if (seed+uint64(i))%6 != 0 && !longtest.Full() {
			continue
		}
		for n := range *runs {
			t.Run(fmt.Sprint(b.shape, "-", b.bug, "-", n), func(t *testing.T) {
				t.Parallel()
				r := d.newRig(t)
				got := r.wantVerdict(withFlags(r.shape(b.shape, b.bug), "--faults", b.experiment), 8, "failed")
				want := (&table.Row{Phase: b.phase, Fate: b.fate, Meanwhile: b.meanwhile}).Step()
				if story := got.Violation.Story; !slices.Contains(story, struct{ Text string }{want}) {
					t.Errorf("got the story %q, want %q in it", story, want)
				}
			})
		}
	}
}

// The old owner's acknowledgement gets out only in some rounds, so the run must repeat the race. A busy
// machine changes those odds, so this is no part of the sample.
func TestCells_Race(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	d := startDatabases(t)
	for _, bug := range []string{"no-claim", "load-before-claim"} {
		for n := range *runs {
			t.Run(fmt.Sprint(bug, "-", n), func(t *testing.T) {
				t.Parallel()
				r := d.newRig(t)
				r.wantVerdict(withFlags(r.shape("context", bug), "--faults", "freeze"), 8, "failed")
			})
		}
	}
}
