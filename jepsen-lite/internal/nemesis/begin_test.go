package nemesis

import (
	"context"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/switchnet"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// fakeWorld is a fake World that only tracks state. It maps each name to a state, where "" means
// running.
type fakeWorld struct {
	mu      sync.Mutex
	servers []string
	leader  string
	state   map[string]string
	changes []*func(from, to string, l *switchnet.Link)
	log     []string
}

func newFakeWorld() *fakeWorld {
	return &fakeWorld{servers: []string{"s1", "s2", "s3", "s4", "s5"}, leader: "s2", state: map[string]string{}}
}

func (w *fakeWorld) Servers() []string { return slices.Clone(w.servers) }
func (w *fakeWorld) Members() []string { return []string{"m1", "m2"} }
func (w *fakeWorld) Lockers() []string { return []string{"l1"} }
func (w *fakeWorld) Askers() []string  { return []string{"a1"} }
func (w *fakeWorld) Leader() string    { return w.leader }

func (w *fakeWorld) Degrade(change func(from, to string, l *switchnet.Link)) (func() error, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changes = append(w.changes, &change)
	return func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.changes = slices.DeleteFunc(w.changes, func(c *func(from, to string, l *switchnet.Link)) bool { return c == &change })
		return nil
	}, nil
}

// links returns the faulty links: "a>b" if cut, and "a~b" if otherwise degraded.
func (w *fakeWorld) links() map[string]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	found := map[string]bool{}
	all := append(append(w.Servers(), w.Members()...), "l1", "a1", ClientsHost)
	for _, from := range all {
		for _, to := range all {
			var l switchnet.Link
			for _, c := range w.changes {
				(*c)(from, to, &l)
			}
			switch {
			case from == to:
			case l.Cut:
				found[from+">"+to] = true
			case l != switchnet.Link{}:
				found[from+"~"+to] = true
			}
		}
	}
	return found
}

func (w *fakeWorld) note(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log = append(w.log, what)
}

// noted returns the number of recorded actions.
func (w *fakeWorld) noted() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.log)
}

func (w *fakeWorld) set(name, state string) error {
	w.note(name + " " + state)
	w.state[name] = state
	if state == "" {
		delete(w.state, name)
	}
	return nil
}

func (w *fakeWorld) Kill(name string) error   { return w.set(name, "killed") }
func (w *fakeWorld) Pause(name string) error  { return w.set(name, "stopped") }
func (w *fakeWorld) Resume(name string) error { return w.set(name, "") }
func (w *fakeWorld) Stop(name string) error   { return w.set(name, "ended") }
func (w *fakeWorld) Start(name string) error  { return w.set(name, "") }
func (w *fakeWorld) Revive(name string) error { return w.set(name, "") }

func (w *fakeWorld) Transfer(context.Context) error {
	w.note("transfer")
	return nil
}

func (w *fakeWorld) Replace(_ context.Context, name string) (string, bool, error) {
	w.note("replace " + name)
	return "s9", true, nil
}

func (w *fakeWorld) Damage(_ context.Context, name string, _ uint64) (string, bool, error) {
	w.note("damage " + name)
	return "bits", true, nil
}

func (w *fakeWorld) Identities() []string { return []string{"room/1", "room/2"} }

func (w *fakeWorld) Block(_ context.Context, name string, on bool) error {
	if on {
		return w.set(name, "blocked")
	}
	return w.set(name, "")
}

func (w *fakeWorld) Overload(_ context.Context, d time.Duration) (string, bool, error) {
	return "flooded for " + d.String(), true, nil
}

func (w *fakeWorld) Cordon(_ context.Context, name string, on bool) error {
	if on {
		return w.set(name, "cordoned")
	}
	return w.set(name, "")
}

func (w *fakeWorld) Drain(_ context.Context, name string, on bool) error {
	if on {
		return w.set(name, "drained")
	}
	return w.set(name, "")
}

func (w *fakeWorld) PowerLoss(names []string, keep int, _ uint64) error {
	for _, n := range names {
		_ = w.set(n, "dark")
	}
	return nil
}

func (w *fakeWorld) Disk(name string, _ DiskFault) (func() error, error) {
	return func() error { return w.set("disk of "+name, "") }, w.set("disk of "+name, "bad")
}

func (w *fakeWorld) Clock(name string, _ ClockFault) (func() error, error) {
	return func() error { return w.set(name, "") }, w.set(name, "skewed")
}

func begin(t *testing.T, w *fakeWorld, s Step) *Begun {
	t.Helper()
	b, err := Begin(t.Context(), w, s)
	if err != nil {
		t.Fatalf("%v: %v", s, err)
	}
	if b.Do != nil {
		if w.noted() > 0 {
			t.Errorf("%v: Begin already did %v, want nothing before Do", s, w.log)
		}
		if err := b.Do(t.Context()); err != nil {
			t.Fatalf("%v: %v", s, err)
		}
	}
	return b
}

func TestBegin_EndUndoesEveryKind(t *testing.T) {
	kinds := []Kind{Cut, CutPeers, Mute, Deaf, Halve, Bridge, Flap, Lose, Slow, Throttle, Kill, Pause, Restart, Transfer, Replace, Damage, Block, BlockIdentity, Drain, Cordon, PowerLoss, TornLoss, FullDisk, SlowDisk, BadDisk, BadReads, Drift, WallJump, Forward, Crawl}
	kinds = append(kinds, DropLarge, Stall, SilentDNS, TransferOnce)
	targets := []Target{Leader, Follower, Server, Minority, Servers, Member, Locker, Client, Clients, Everyone, None}
	for _, k := range kinds {
		for _, target := range targets {
			synctest.Test(t, func(t *testing.T) {
				w := newFakeWorld()
				b := begin(t, w, Step{Fault: Fault{Kind: k, Target: target}, Draw: uint64(len(k)) * uint64(len(target))})
				synctest.Wait()
				did := len(w.links()) + w.noted()
				if did == 0 && (target == Leader || target == Follower || target == Minority) {
					t.Errorf("%s %s did nothing", k, target)
				}
				time.Sleep(time.Second)
				if err := b.End(t.Context()); err != nil {
					t.Error(err)
				}
				if len(w.state) > 0 || len(w.links()) > 0 {
					t.Errorf("%s %s left %v %v, want nothing", k, target, w.state, w.links())
				}
			})
		}
	}
}

func TestBegin_LinkFaults(t *testing.T) {
	for _, tt := range []struct {
		kind   Kind
		target Target
		want   []string
	}{
		{CutPeers, Leader, []string{"s2>s1", "s1>s2", "s2>s3", "s3>s2", "s2>s4", "s4>s2", "s2>s5", "s5>s2"}},
		{CutPath, Follower, []string{"s1>s2", "s2>s1"}},
		{DropLarge, Leader, []string{"s2~s1", "s1~s2", "s2~s3", "s3~s2", "s2~s4", "s4~s2", "s2~s5", "s5~s2"}},
		{Crawl, Follower, []string{"s1>s2", "s2>s1", "s1>s3", "s3>s1", "s1>s4", "s4>s1", "s1>s5", "s5>s1"}},
		{Crawl, Locker, []string{
			"s1>l1", "s2>l1", "s3>l1", "s4>l1", "s5>l1", "m1>l1", "m2>l1", "a1>l1", "clients>l1",
			"l1>s1", "l1>s2", "l1>s3", "l1>s4", "l1>s5", "l1>m1", "l1>m2", "l1>a1", "l1>clients",
		}},
		{Mute, Leader, []string{"s2>s1", "s2>s3", "s2>s4", "s2>s5", "s2>m1", "s2>m2", "s2>l1", "s2>a1", "s2>clients"}},
		{Deaf, Locker, []string{"s1>l1", "s2>l1", "s3>l1", "s4>l1", "s5>l1", "m1>l1", "m2>l1", "a1>l1", "clients>l1"}},
	} {
		w := newFakeWorld()
		begin(t, w, Step{Fault: Fault{Kind: tt.kind, Target: tt.target}})
		got := slices.Sorted(maps.Keys(w.links()))
		slices.Sort(tt.want)
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s %s: %v, want %v", tt.kind, tt.target, got, tt.want)
		}
	}
}

func TestBegin_HalveKeepsMajority(t *testing.T) {
	for draw := range uint64(100) {
		w := newFakeWorld()
		b := begin(t, w, Step{Fault: Fault{Kind: Halve}, Draw: draw})
		cut := w.links()
		minority := 0
		for _, s := range w.servers {
			if slices.Contains(b.Targets, s) {
				minority++
			}
		}
		if minority != 2 || len(cut) == 0 {
			t.Fatalf("draw %d: %d servers in the minority %v, want 2 of 5", draw, minority, b.Targets)
		}
		for link := range cut {
			from, to, _ := strings.Cut(link, ">")
			if slices.Contains(b.Targets, from) == slices.Contains(b.Targets, to) || !cut[to+">"+from] {
				t.Fatalf("draw %d: %s is cut, want both directions cut between the halves only", draw, link)
			}
		}
	}
}

func TestBegin_LeaderZoneIsMinority(t *testing.T) {
	for draw := range uint64(20) {
		w := newFakeWorld()
		b := begin(t, w, Step{Fault: Fault{Kind: Cut, Target: LeaderZone}, Draw: draw})
		if len(b.Targets) != 2 || !slices.Contains(b.Targets, w.leader) {
			t.Errorf("draw %d: got %v, want %s and one more", draw, b.Targets, w.leader)
		}
	}
}

func TestBegin_BridgeReachesAll(t *testing.T) {
	w := newFakeWorld()
	b := begin(t, w, Step{Fault: Fault{Kind: Bridge}, Draw: 1})
	if len(w.links()) != 8 {
		t.Errorf("%d links are cut, want both directions of 4", len(w.links()))
	}
	for link := range w.links() {
		if strings.Contains(link, b.Targets[0]) {
			t.Errorf("the bridge %v has the cut link %s, want none", b.Targets, link)
		}
	}
}

func TestBegin_DriftStaysWithinBound(t *testing.T) {
	for draw := range uint64(200) {
		w := &ratesWorld{fakeWorld: newFakeWorld()}
		if _, err := Begin(t.Context(), w, Step{Fault: Fault{Kind: Drift, Target: Everyone}, Draw: draw}); err != nil {
			t.Fatal(err)
		}
		fast, clockErr := float64(slices.Max(w.rates)), float64(slices.Min(w.rates))
		if ratio := (1e6 + fast) / (1e6 + clockErr); ratio > 1.25 || len(w.rates) != 9 {
			t.Fatalf("draw %d: %d clocks with a rate ratio of %.3f, want 9 and at most 1.25", draw, len(w.rates), ratio)
		}
	}
}

// ratesWorld records the requested clock rates.
type ratesWorld struct {
	*fakeWorld
	rates []int64
}

func (w *ratesWorld) Clock(_ string, f ClockFault) (func() error, error) {
	w.rates = append(w.rates, f.RatePPM)
	return func() error { return nil }, nil
}

func TestBegin_BlocksIdentityInUse(t *testing.T) {
	seen := map[string]bool{}
	for draw := range uint64(20) {
		b := begin(t, newFakeWorld(), Step{Fault: Fault{Kind: BlockIdentity}, Draw: draw})
		if len(b.Targets) != 1 {
			t.Fatalf("targets = %v, want one", b.Targets)
		}
		seen[b.Targets[0]] = true
	}
	if len(seen) != 2 || !seen["room/1"] || !seen["room/2"] {
		t.Errorf("targets = %v, want room/1 and room/2", seen)
	}
}

func TestBegin_PicksServerWithoutLeader(t *testing.T) {
	w := newFakeWorld()
	w.leader = ""
	if b := begin(t, w, Step{Fault: Fault{Kind: Kill, Target: Leader}}); len(b.Targets) != 1 {
		t.Errorf("targets = %v, want one", b.Targets)
	}
}

// Across draws, FullDisk and BadDisk produce each of their variants.
func TestBegin_DiskFaultVariants(t *testing.T) {
	seen := map[DiskFault]int{}
	for draw := range uint64(40) {
		for _, kind := range []Kind{FullDisk, BadDisk} {
			w := &diskWorld{fakeWorld: newFakeWorld()}
			if _, err := Begin(t.Context(), w, Step{Fault: Fault{Kind: kind, Target: Leader}, Draw: draw}); err != nil {
				t.Fatal(err)
			}
			seen[w.fault]++
		}
	}
	for _, f := range []DiskFault{{Full: true}, {Full: true, Copies: true}, {BadSyncs: true}, {BadWrites: true}} {
		if seen[f] < 8 {
			t.Errorf("%+v occurred in %d of 40 draws, want at least 8", f, seen[f])
		}
		delete(seen, f)
	}
	if len(seen) > 0 {
		t.Errorf("unexpected faults: %+v", seen)
	}
}

// diskWorld records the requested disk fault.
type diskWorld struct {
	*fakeWorld
	fault DiskFault
}

func (w *diskWorld) Disk(_ string, f DiskFault) (func() error, error) {
	w.fault = f
	return func() error { return nil }, nil
}

// BadReads covers all files together and each file individually, and usually restarts the server on
// the faulty disk.
func TestBegin_BadReadVariants(t *testing.T) {
	seen, began := map[string]bool{}, 0
	const draws = 100
	for draw := range uint64(draws) {
		w, noted := &diskWorld{fakeWorld: newFakeWorld()}, newFakeWorld()
		b := begin(t, noted, Step{Fault: Fault{Kind: BadReads, Target: Follower}, Draw: draw})
		if _, err := Begin(t.Context(), w, Step{Fault: Fault{Kind: BadReads, Target: Follower}, Draw: draw}); err != nil || !w.fault.BadReads {
			t.Fatalf("draw %d: got %+v, %v; want BadReads", draw, w.fault, err)
		}
		seen[w.fault.Files] = true
		name := b.Targets[0]
		switch got := strings.Join(noted.log, ", "); got {
		case name + " killed, disk of " + name + " bad, " + name + " ":
			began++
		case "disk of " + name + " bad":
		default:
			t.Fatalf("draw %d: unexpected actions: %s", draw, got)
		}
	}
	if len(seen) != len(readFiles) || began < draws/2 || began == draws {
		t.Errorf("reads of %v failed, and %d of %d draws restarted; want all files, and most draws", seen, began, draws)
	}
}

// readFiles covers every file in a data directory except LOCK, which a server reads only to name
// the process that holds it, and events, without which a server starts as usual.
func TestReadFiles_MatchDataDir(t *testing.T) {
	files := []string{""}
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 1, func(c *raftnode.Config) { c.Seams.SnapshotEntries = 4 })
		defer c.Close()
		c.Leader(nil)
		time.Sleep(time.Minute)
		if err := filepath.WalkDir(c.Servers[0].Dir, func(path string, d fs.DirEntry, err error) error {
			isNeeded := err == nil && !d.IsDir() && d.Name() != "LOCK" && d.Name() != "events"
			if isNeeded && !slices.Contains(files, d.Name()) {
				files = append(files, d.Name())
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	})
	slices.Sort(files)
	if want := slices.Sorted(slices.Values(readFiles)); !slices.Equal(files, want) {
		t.Errorf("the data directory has %q, want %q", files, want)
	}
}

// The flood runs in Do, so that the history shows the fault's start before it, and its summary
// after.
func TestBegin_Overload(t *testing.T) {
	b, err := Begin(t.Context(), &fakeWorld{servers: []string{"s1"}}, Step{Fault: Fault{Kind: Overload}, Lasts: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Do(t.Context()); err != nil || b.Undone || b.Detail != "flooded for 1s" {
		t.Errorf("got %+v, %v; want the flood's summary", b, err)
	}
}
