package sim

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/internal/underrace"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

var (
	seeds = flag.Int("seeds", 1, "number of seeds to run")
	first = flag.Uint64("first", 0, "first seed; 0 uses TEST_SEED, or a random seed")
	keep  = flag.String("keep", "", "directory for the histories and logs of failing seeds")
	until = flag.Duration("until", 0, "length of the fault phase before the closing scene; 0 runs the whole plan")
	drop  = flag.String("drop", "", "comma-separated indexes of the faults to omit, starting at 0")
)

// TestMain keeps the servers' files in memory if possible.
func TestMain(m *testing.M) {
	code := scratch.Tests(m)
	if seeded != nil {
		if dir, err := os.Getwd(); err == nil {
			_ = os.Remove(dir) // created by restart, and empty by now
		}
	}
	os.Exit(code)
}

// without returns p without the faults at the given comma-separated indexes.
func without(t *testing.T, p Plan, numbers string) Plan {
	t.Helper()
	var left []Fault
	dropped := strings.Split(numbers, ",")
	for i, f := range p.Faults {
		if !slices.Contains(dropped, strconv.Itoa(i)) {
			left = append(left, f)
		}
	}
	p.Faults = left
	return p
}

// watchedOffers returns how many placements the watchers saw whose epoch is from an earlier entry.
func watchedOffers(out *Outcome) int {
	epochs := map[uint64]bool{}
	for i := range out.History.Watches {
		w := &out.History.Watches[i].V
		if e := placement.Epoch(w.Epoch); w.What == history.WatchEvent && w.Type == replay.Placed && e.Generation() == 0 && e.Offset() < w.Index {
			epochs[w.Epoch] = true
		}
	}
	return len(epochs)
}

// isLong reports whether a plan can take minutes under the race detector, even if it is shortened.
func isLong(p Plan) bool { return p.Servers > 3 || p.hasIncident() || p.hasOverload() }

// TestSeeds runs seeds. make sim reruns a failing seed with fewer faults.
func TestSeeds(t *testing.T) {
	from := *first
	if from == 0 {
		from = testseed.Get(t)
		for testing.Short() && isLong(PlanOf(from)) {
			from++
		}
	}
	lasts := *until
	if lasts == 0 && testing.Short() {
		lasts = 6 * time.Second
	} else if lasts == 0 && underrace.On {
		lasts = 20 * time.Second // a whole plan would take two minutes
	}
	for i := range uint64(*seeds) {
		seed := from + i
		begin := time.Now()
		whole := PlanOf(seed).Until(lasts)
		p := without(t, whole, *drop)
		out := Run(t, p)
		more := fmt.Sprintf(", %d offers", watchedOffers(out))
		if out.Slowest.Took >= 30*time.Second {
			more = fmt.Sprintf(", %v until %s", out.Slowest.Took.Round(time.Second), out.Slowest.For)
		}
		if p.NoReadLeases {
			more += ", no read leases"
		}
		if !out.Replayed {
			more += ", incomplete log"
		}
		t.Logf("seed %d: %v of %d servers in %v, %d faults, %d operations, trace %s%s", seed, out.Lived.Round(time.Second), p.Servers,
			time.Since(begin).Round(time.Millisecond), len(p.Faults), len(out.History.Ops), out.Trace, more)
		if out.Found == nil {
			continue
		}
		for _, f := range out.Found {
			t.Errorf("seed %d: %s", seed, f)
		}
		for i, f := range whole.Faults {
			t.Logf("fault %d: %v", i, f)
		}
		if *keep != "" {
			if err := out.Keep(*keep, seed); err != nil {
				t.Error(err)
			}
			t.Log(filepath.Join(*keep, HistoryFile(seed)))
		}
		t.Logf("to repeat: make sim SEEDS=1 FIRST=%d DROP=%s UNTIL=%v", seed, *drop, lasts)
	}
}

func TestUntil_KeepsPrefix(t *testing.T) {
	for seed := range uint64(20) {
		whole, all := PlanOf(seed), PlanOf(seed)
		short := all.Until(20 * time.Second)
		if len(short.Faults) == 0 || len(short.Faults) >= len(whole.Faults) || len(all.Faults) != len(whole.Faults) {
			t.Errorf("seed %d: kept %d of %d faults in %v, want some but not all", seed, len(short.Faults), len(whole.Faults), short.Length)
		}
		for _, f := range short.Faults {
			if f.At >= 20*time.Second && !f.Closing {
				t.Errorf("seed %d: kept %v, want no fault after 20s", seed, f)
			}
		}
		if same := all.Until(0); same.Length != whole.Length || len(same.Faults) != len(whole.Faults) {
			t.Errorf("seed %d: Until(0) kept %d of %d faults in %v, want the whole plan", seed, len(same.Faults), len(whole.Faults), same.Length)
		}
	}
}

func TestPlanOf_Deterministic(t *testing.T) {
	kinds := map[Kind]bool{}
	for seed := range uint64(200) {
		a, b := PlanOf(seed), PlanOf(seed)
		if len(a.Faults) == 0 || len(a.Faults) != len(b.Faults) {
			t.Fatalf("seed %d: plans have %d and %d faults, want the same positive number", seed, len(a.Faults), len(b.Faults))
		}
		for i, f := range a.Faults {
			kinds[f.Kind] = true
			if f.String() != b.Faults[i].String() {
				t.Errorf("seed %d: plans have %v and %v, want the same fault", seed, f, b.Faults[i])
			}
		}
		var slowest, fastest int64
		for _, r := range a.Rates {
			if slowest == 0 || r < slowest {
				slowest = r
			}
			fastest = max(fastest, r)
		}
		if fastest*4 > slowest*5 {
			t.Errorf("seed %d: clocks run at %d%% and %d%%, want at most a quarter apart", seed, slowest, fastest)
		}
	}
	if len(kinds) != 25 {
		t.Errorf("fault kinds in 200 seeds = %v, want 25", kinds)
	}
}

// A shortened plan still has its closing scene, after all other faults.
func TestUntil_KeepsClosingScene(t *testing.T) {
	for seed := range uint64(200) {
		whole, short := PlanOf(seed), PlanOf(seed).Until(20*time.Second)
		var of [2][]Kind
		for i, p := range []Plan{whole, short} {
			rest := time.Duration(0)
			for _, f := range p.Faults {
				if !f.Closing {
					rest = max(rest, f.At+f.duration())
					continue
				}
				of[i] = append(of[i], f.Kind)
				if f.At < rest {
					t.Errorf("seed %d: %v starts before %v, want it after all other faults", seed, f, rest)
				}
			}
		}
		if len(of[0]) == 0 || !slices.Equal(of[0], of[1]) || short.Length > whole.Length {
			t.Errorf("seed %d: closing scenes are %v in %v and %v in %v, want the same and no later", seed, of[0], whole.Length, of[1], short.Length)
		}
	}
}

func TestPlanOf_OpeningComesFirst(t *testing.T) {
	want := [numOpenings][]Kind{
		openDeafLeader: {Transfer, Strand, Deaf}, openLaggingHolder: {Transfer, Lag}, openLateConfirmation: {Gather, SlowDisk, OneWay, Isolate}, openSlowHolder: {SlowDisk}, openMuteLeader: {OneWay, OneWay, Deaf},
		openLeaderPartition: {Transfer, Gather, Partition},
	}
	for seed := range uint64(50) {
		p, kinds := PlanOf(seed), want[opening(seed)%numOpenings]
		if p.hasOverload() {
			p.Faults = p.Faults[1:]
		}
		for i, k := range kinds {
			if p.Faults[i].Kind != k {
				t.Errorf("seed %d: fault %d is %v, want a %v", seed, i, p.Faults[i], k)
			}
		}
		for _, f := range p.Faults[len(kinds):] {
			if f.At < endOf(p.Faults[:len(kinds)]) && f.Kind != Stall {
				t.Errorf("seed %d: %v starts during the opening", seed, f)
			}
		}
		if short := kinds[len(kinds)-1] == Lag || kinds[0] == SlowDisk; short != (p.ReadLease > 0) {
			t.Errorf("seed %d: ReadLease = %v, want it set: %t", seed, p.ReadLease, short)
		}
	}
}

func TestPlanOf_SomeSeedsHaveNoReadLeases(t *testing.T) {
	without := 0
	for seed := range uint64(lastMutantSeed + 240) {
		if p := PlanOf(seed).Until(time.Second); p.NoReadLeases {
			without++
			if seed <= lastMutantSeed || p.ReadLease > 0 {
				t.Errorf("seed %d has no read leases, but its mutants or its opening need them", seed)
			}
		}
	}
	if without < 25 || without > 55 {
		t.Errorf("%d of 240 seeds have no read leases, want 25 to 55", without)
	}
}
