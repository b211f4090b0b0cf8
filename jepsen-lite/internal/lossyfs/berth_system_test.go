//go:build system && linux

package lossyfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/overlay"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// build builds berth with the given overlay.
func build(t *testing.T, files *overlay.Files) string {
	t.Helper()
	dir := t.TempDir()
	path, err := files.Write(dir)
	must.Succeed(t, err)
	binary := filepath.Join(dir, "berth")
	if out, err := exec.Command("go", "build", "-overlay", path, "-o", binary, "../../../cmd/berth").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return binary
}

// site is a single-server cluster on a lossy disk, with a member that hosts carts and a client that
// places them and records the acknowledged placements.
type site struct {
	t      *testing.T
	disk   *Disk
	lab    *proctest.Lab
	server *proctest.Server

	mu     sync.Mutex
	placed map[placement.Identity]placement.Epoch
}

func newSite(t *testing.T, binary string) *site {
	t.Helper()
	s := &site{t: t, disk: start(t), lab: proctest.New(t), placed: map[placement.Identity]placement.Epoch{}}
	s.lab.Binary = binary
	return s
}

// open starts the server, and also the member and the client if they do not exist yet.
func (s *site) open() {
	s.t.Helper()
	if s.server != nil {
		s.server.Restart()
		return
	}
	s.server = s.lab.StartServers(1, "--data-dir", filepath.Join(s.disk.Dir(), "var", "s1"), "--member-ttl=1h", "--timing=local")[0]
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	m, err := s.lab.Client.Join(ctx, lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: map[string]lookupclient.Kind{"cart": {}}})
	must.Succeed(s.t, err)
	s.t.Cleanup(m.Close)
}

// stacks returns the kernel and goroutine stacks of a stuck server, and stops it. It also makes
// the disk's process dump its stacks to standard error and exit, because a server that is waiting
// for the disk cannot exit.
func (s *site) stacks() string {
	s.t.Helper()
	var kernel strings.Builder
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", s.server.PID()))
	must.Succeed(s.t, err)
	for _, thread := range threads {
		for _, name := range []string{"wchan", "syscall", "stack"} {
			b, err := os.ReadFile(filepath.Join(thread, name))
			if err != nil {
				b = []byte(err.Error())
			}
			fmt.Fprintf(&kernel, "%s/%s: %s\n", thread, name, bytes.TrimSpace(b))
		}
	}
	s.server.Signal(syscall.SIGQUIT)
	select {
	case <-s.server.Done():
	case <-time.After(5 * time.Second): // time to dump the stacks
	}
	_ = syscall.Kill(s.disk.PID(), syscall.SIGQUIT)
	<-s.server.Done()
	return fmt.Sprintf("the server's threads are\n%sand its log is\n%s", kernel.String(), s.server.Log())
}

// placeLoop places carts with unique keys until ctx is done.
func (s *site) placeLoop(ctx context.Context, round int) {
	var callers sync.WaitGroup
	for n := range 4 {
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				id := placement.Identity{Kind: "cart", Key: fmt.Sprintf("%d-%d-%d", round, n, i)}
				p, _, err := s.lab.Client.Place(ctx, id)
				if err != nil {
					continue
				}
				s.mu.Lock()
				s.placed[id] = p.Epoch
				s.mu.Unlock()
			}
		})
	}
	callers.Wait()
}

// faults waits for the server and reports the acknowledged placements that are lost or changed, or
// the reason why the server did not start.
func (s *site) faults() []string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	exited := s.server.Done() // the next server gets a new channel
	go func() {
		select {
		case <-exited:
			cancel()
		case <-ctx.Done():
		}
	}()
	var ids []placement.Identity
	for id := range s.placed {
		ids = append(ids, id)
	}
	var out []string
	for chunk := range slices.Chunk(ids, lookupclient.BatchMax) {
		results, err := s.lab.Client.LookupAll(ctx, chunk)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return append(out, fmt.Sprintf("%v; %s", err, s.stacks()))
		} else if err != nil {
			return append(out, fmt.Sprintf("%v; the server's log:\n%s", err, s.server.Log()))
		}
		for i, r := range results {
			if r.Err != nil || r.Placement.Epoch != s.placed[chunk[i]] {
				out = append(out, fmt.Sprintf("%v was placed under epoch %d, and is %+v, %v", chunk[i], s.placed[chunk[i]], r.Placement, r.Err))
			}
		}
	}
	return out
}

// powerLosses repeatedly kills the server during placements and applies a power loss. It returns
// the failures of the first round that has any.
func (s *site) powerLosses(loss func(seed uint64) PowerLoss) []string {
	s.t.Helper()
	random := rand.New(rand.NewPCG(1, 2))
	for round := range rounds {
		s.open()
		before := len(s.placed)
		ctx, cancel := context.WithCancel(context.Background())
		placeLoop := make(chan struct{})
		go func() {
			defer close(placeLoop)
			s.placeLoop(ctx, round)
		}()
		// Kill at a random time, but only after some placements were acknowledged.
		for begin := time.Now(); s.acknowledged() < before+20; time.Sleep(time.Millisecond) {
			if time.Since(begin) > time.Minute {
				s.t.Fatalf("round %d: timed out waiting for placements; %s", round, s.stacks())
			}
		}
		time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
		s.server.Kill()
		cancel()
		<-placeLoop
		if err := s.disk.PowerLoss(loss(uint64(round))); err != nil {
			s.t.Fatal(err)
		}
		s.open()
		faults := s.faults()
		s.server.Kill()
		if faults != nil {
			return faults
		}
	}
	stats, err := s.disk.Stats()
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Logf("%d placements acknowledged and there after %d power losses; %+v", len(s.placed), rounds, stats)
	return nil
}

func (s *site) acknowledged() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.placed)
}

// rounds is how many times a test kills the server.
const rounds = 4

// losses are the kinds of power loss to test.
var losses = map[string]struct {
	faults Faults
	loss   func(seed uint64) PowerLoss
}{
	"all unsynced data":         {Faults{}, func(uint64) PowerLoss { return PowerLoss{} }},
	"half of the unsynced data": {Faults{}, func(seed uint64) PowerLoss { return PowerLoss{KeepPercent: 50, Seed: seed} }},
	"unsynced directories too":  {Faults{StrictDirectories: true}, func(uint64) PowerLoss { return PowerLoss{} }},
}

// Acknowledged placements survive a kill followed by a power loss.
func TestBerth_SurvivesPowerLoss(t *testing.T) {
	binary := proctest.Binary(t)
	for name, tt := range losses {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, binary)
			must.Succeed(t, s.disk.SetFaults(tt.faults))
			if faults := s.powerLosses(tt.loss); faults != nil {
				t.Errorf("got %d failures, such as %s; want none", len(faults), faults[0])
			}
		})
	}
}

// The test above can fail: a server that does not sync its log and vote loses acknowledged
// placements.
func TestBerth_LosesDataWithoutSync(t *testing.T) {
	longtest.Skip(t)
	const dir = "../../../raftnode/internal/consensus/storage/"
	var files overlay.Files
	must.Succeed(t, files.Patch(dir+"bolt.go", "&bbolt.Options{\n", "&bbolt.Options{\n\t\tNoSync: true,\n"))
	must.Succeed(t, files.Patch(dir+"log.go", "BoltOptions: options", "BoltOptions: options, NoSync: true"))
	must.Succeed(t, files.Patch(dir+"journal.go", "err = j.file.Sync()", "err = nil"))
	binary := build(t, &files)
	for name, tt := range losses {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, binary)
			must.Succeed(t, s.disk.SetFaults(tt.faults))
			faults := s.powerLosses(tt.loss)
			if faults == nil {
				t.Fatal("no placement was lost, want a loss")
			}
			t.Logf("%d faults, such as %s", len(faults), faults[0])
		})
	}
}
