package faultapp

import (
	"fmt"
	"slices"
	"testing"

	table "github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/internal/faulttable/knownbugs"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// TestCells checks which fault finds each bug. Its sample has every eighth bug.
func TestCells(t *testing.T) {
	t.Parallel()
	d := startDatabases(t)
	seed := testseed.Get(t)
	for i, b := range knownbugs.All {
		// These bugs show only in a race, which a busy machine may lose in each round.
		needsRace := b.Meanwhile == table.ReadTakeover
		if sampled := (seed+uint64(i))%8 == 0 && !needsRace; !sampled && !longtest.Full() {
			continue
		}
		for n := range *runs {
			t.Run(fmt.Sprint(b.Experiment, "-", b.Shape, "-", b.Name, "-", n), func(t *testing.T) {
				t.Parallel()
				r := d.newRig(t)
				got := r.wantVerdict(withFlags(r.knownBug(b), "--faults", b.Experiment), 8, "failed")
				want := (&table.Row{Phase: b.Phase, Fate: b.Fate, Meanwhile: b.Meanwhile}).Step()
				if story := got.Violation.Story; !slices.Contains(story, struct{ Text string }{want}) {
					t.Errorf("got the story %q, want %q in it", story, want)
				}
			})
		}
	}
}

func (r *rig) knownBug(b knownbugs.Bug) []string {
	if b.Shape == knownbugs.Tally {
		return tally(r, b.Name)
	}
	return r.shape(b.Shape, b.Name)
}

// The old owner's acknowledgement gets out only in some rounds, so the run must repeat the race. A busy
// machine changes those odds, so this is no part of the sample.
func TestCells_Race(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	d := startDatabases(t)
	for _, x := range []struct{ shape, bug string }{
		{"context", "no-claim"},
		{"context", "load-before-claim"},
		{"autocommit", "new-key-unclaimed"},
		// The version hides these from a new owner that writes.
		{"version", "no-claim"},
		{"version", "load-before-claim"},
	} {
		for n := range *runs {
			t.Run(fmt.Sprint(x.shape, "-", x.bug, "-", n), func(t *testing.T) {
				t.Parallel()
				r := d.newRig(t)
				r.wantVerdict(withFlags(r.shape(x.shape, x.bug), "--faults", "freeze"), 8, "failed")
			})
		}
	}
}
