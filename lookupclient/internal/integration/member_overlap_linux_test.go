package integration_test

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

var overlapRounds = flag.Int("overlap.rounds", longtest.Rounds(24, 12), "how often TestOverlap stops or kills a member's process")

// The tests in this file run in real time. Members are processes that are stopped and killed, and
// the servers use TCP and disk. A round stops or kills one member that owns an identity.

const (
	overlapMembers     = 9
	overlapConcurrency = 3 // members that are stopped or dead at the same time
	overlapIdentities  = 36
	overlapTTL         = time.Second
)

// overlapFixture holds the cluster and the member processes of one test.
type overlapFixture struct {
	t       *testing.T
	nodes   []*raftnode.Node
	servers []string
	client  *lookupclient.Client
	pausing bool
	seed    uint64
	files   atomic.Int64

	mu     sync.Mutex
	owners map[placement.Identity]placement.MemberID
	busy   map[string]bool
	traces []string
	procs  map[string]*child
}

// child is one run of a member process.
type child struct {
	cmd   *exec.Cmd
	stdin io.Closer
}

func newOverlapFixture(t *testing.T, pausing bool) *overlapFixture {
	t.Helper()
	s := &overlapFixture{t: t, pausing: pausing, seed: testseed.Get(t), owners: map[placement.Identity]placement.MemberID{}, busy: map[string]bool{}, procs: map[string]*child{}}
	t.Logf("seed %d", s.seed)
	var configs []raftnode.Config
	var join []string
	for i := range 3 {
		c := raftnode.Config{
			Name: fmt.Sprint("s", i+1), DataDir: t.TempDir(), RaftAddress: freeport.Address(t), GRPCAddress: freeport.Address(t), HTTPAddress: freeport.Address(t),
			Expect: 3, MemberTTL: overlapTTL, ActivationTimeout: 500 * time.Millisecond,
		}
		configs, join, s.servers = append(configs, c), append(join, c.RaftAddress), append(s.servers, c.GRPCAddress)
	}
	for _, c := range configs {
		c.Join = join
		n, err := raftnode.Open(c)
		if err != nil {
			t.Fatal(err)
		}
		s.nodes = append(s.nodes, n)
	}
	client, err := lookupclient.Open(lookupclient.Config{Servers: s.servers})
	if err != nil {
		t.Fatal(err)
	}
	s.client = client
	t.Cleanup(s.close)
	return s
}

// close stops the remaining processes and the servers.
func (s *overlapFixture) close() {
	for _, c := range s.procs {
		_ = c.cmd.Process.Kill()
		_ = c.cmd.Wait()
	}
	_ = s.client.Close()
	for _, n := range s.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		_ = n.Close(ctx)
		cancel()
	}
}

// start starts a member's process.
func (s *overlapFixture) start(name string) error {
	file := filepath.Join(s.t.TempDir(), fmt.Sprint(name, "-", s.files.Add(1)))
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(file, traceBytes); err != nil {
		return err
	}
	given, err := json.Marshal(probe{Name: name, Servers: s.servers, File: file, Pausing: s.pausing})
	if err != nil {
		return err
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), probeEnv+"="+string(given), "GOMAXPROCS=2"), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.traces = append(s.traces, file)
	s.procs[name] = &child{cmd, stdin}
	return nil
}

// place keeps all identities placed and records their owners, until ctx is done.
func (s *overlapFixture) place(ctx context.Context, ids []placement.Identity) {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, 5*time.Second)
		results, _ := s.client.PlaceAll(call, ids)
		cancel()
		s.mu.Lock()
		for _, r := range results {
			if r.Err == nil {
				s.owners[r.Placement.Identity] = r.Placement.Member
			}
		}
		s.mu.Unlock()
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// victim picks a member that owns an identity and is not in another round. It returns "" if there
// is none.
func (s *overlapFixture) victim(rng *rand.Rand) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for _, owner := range s.owners {
		if !s.busy[string(owner)] {
			names = append(names, string(owner))
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	name := names[rng.IntN(len(names))]
	s.busy[name] = true
	return name
}

func (s *overlapFixture) owns(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(slices.Collect(maps.Values(s.owners)), placement.MemberID(name))
}

func (s *overlapFixture) free(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy[name] = false
	for id, owner := range s.owners {
		if owner == placement.MemberID(name) {
			delete(s.owners, id) // the next Place shows whether it is still the owner
		}
	}
}

// round stops a member process for a while, or kills and restarts it.
func (s *overlapFixture) round(n int, rng *rand.Rand) error {
	name := s.victim(rng)
	for name == "" {
		time.Sleep(10 * time.Millisecond)
		name = s.victim(rng)
	}
	defer s.free(name)
	s.mu.Lock()
	c := s.procs[name]
	s.mu.Unlock()
	if n%2 == 0 || s.pausing {
		if err := c.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			return err
		}
		time.Sleep(overlapTTL/2 + rand.N(2*overlapTTL))
		if s.pausing { // on a slow machine too, the member resumes after its successors have begun
			proctest.Eventually(func() bool { return !s.owns(name) })
			time.Sleep(overlapTTL / 2)
		}
		if err := c.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			return err
		}
	} else {
		if err := c.cmd.Process.Kill(); err != nil {
			return err
		}
		_ = c.cmd.Wait()
		time.Sleep(rand.N(overlapTTL / 2))
		if err := s.start(name); err != nil {
			return err
		}
	}
	if n%25 == 24 {
		s.transfer()
	}
	time.Sleep(rand.N(overlapTTL / 4))
	return nil
}

// transfer moves the leadership to another server.
func (s *overlapFixture) transfer() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	_, _ = apiv1.NewClusterClient(s.client.Conn()).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
}

// rounds runs n rounds, and returns the activity of all members.
func (s *overlapFixture) rounds(n int) []activePeriod {
	s.t.Helper()
	for i := range overlapMembers {
		if err := s.start(fmt.Sprint("m", i)); err != nil {
			s.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var placing, work sync.WaitGroup
	const groups = 4
	for i := range groups {
		placing.Go(func() {
			var ids []placement.Identity
			for k := i; k < overlapIdentities; k += groups {
				ids = append(ids, cart(k))
			}
			s.place(ctx, ids)
		})
	}
	var next atomic.Int64
	for worker := range overlapConcurrency {
		work.Go(func() {
			rng := rand.New(rand.NewPCG(s.seed, uint64(worker)))
			for {
				k := int(next.Add(1)) - 1
				if k >= n {
					return
				}
				if err := s.round(k, rng); err != nil {
					s.t.Errorf("round %d: %v", k, err)
					return
				}
			}
		})
	}
	work.Wait()
	time.Sleep(2 * overlapTTL) // until the last stopped member has been replaced
	cancel()
	placing.Wait()
	var all []activePeriod
	for _, file := range s.traces {
		list, err := readTrace(file)
		if err != nil {
			s.t.Fatal(err)
		}
		all = append(all, list...)
	}
	return all
}

// overlap is a period in which two activations of one identity could both act.
type overlap struct {
	identity, older, newer uint64
	long                   time.Duration
}

// overlaps finds the activations that could still act after one with a larger epoch had started.
// last returns the last time at which an activation could act. handed is the number of handovers.
func overlaps(all []activePeriod, last func(activePeriod) uint64) (found []overlap, handovers int) {
	slices.SortFunc(all, func(a, b activePeriod) int {
		return cmp.Or(cmp.Compare(a.Identity, b.Identity), cmp.Compare(a.Epoch, b.Epoch))
	})
	var until activePeriod // of this identity's activations so far, the one that could act last
	for _, a := range all {
		if a.First == 0 {
			continue // it never acted
		}
		if a.Identity != until.Identity || until.First == 0 {
			until = a
			continue
		}
		handovers++
		if last(until) > a.First {
			found = append(found, overlap{a.Identity, until.Epoch, a.Epoch, time.Duration(last(until) - a.First)})
		}
		if last(a) > last(until) {
			until = a
		}
	}
	return found, handovers
}

func byCheck(a activePeriod) uint64   { return a.Last }
func byContext(a activePeriod) uint64 { return a.Open }

// report logs the results of the rounds.
func (s *overlapFixture) report(rounds int, all []activePeriod) (found []overlap, handovers int) {
	found, handovers = overlaps(all, byCheck)
	open, _ := overlaps(all, byContext)
	s.t.Logf("%d rounds, %d activations, %d handovers: %d overlaps by Check, %d by the context", rounds, len(all), handovers, len(found), len(open))
	return append(found, open...), handovers
}

// Member processes are stopped and killed while they own identities. By a clock shared by all
// processes, a previous owner never acts after the next one has started.
func TestOverlap_StoppedAndKilledMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := newOverlapFixture(t, false)
	found, handovers := s.report(*overlapRounds, s.rounds(*overlapRounds))
	for _, o := range found[:min(len(found), 10)] {
		t.Errorf("cart/%d: epoch %d acted %v after epoch %d had begun", o.identity, o.older, o.long, o.newer)
	}
	if handovers < *overlapRounds/2 {
		t.Errorf("%d handovers, want at least one for every two rounds", handovers)
	}
}

// The same check does find overlaps if a member's clock does not advance while the process is
// stopped.
func TestOverlap_DetectedWithPausingClock(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const rounds = 6
	s := newOverlapFixture(t, true)
	if found, handovers := s.report(rounds, s.rounds(rounds)); len(found) == 0 {
		t.Errorf("no overlap was found in %d handovers", handovers)
	}
}

// Examples of what counts as an overlap.
func TestOverlaps_Examples(t *testing.T) {
	for name, tt := range map[string]struct {
		all  []activePeriod
		want int
	}{
		"one after the other":           {[]activePeriod{{1, 10, 100, 200, 0}, {1, 11, 201, 300, 0}}, 0},
		"concurrent":                    {[]activePeriod{{1, 10, 100, 202, 0}, {1, 11, 201, 300, 0}}, 1},
		"two identities":                {[]activePeriod{{1, 10, 100, 202, 0}, {2, 11, 201, 300, 0}}, 0},
		"one that never acted":          {[]activePeriod{{1, 10, 100, 200, 0}, {1, 11, 0, 0, 0}, {1, 12, 201, 300, 0}}, 0},
		"one overlaps two successors":   {[]activePeriod{{1, 10, 100, 500, 0}, {1, 11, 201, 300, 0}, {1, 12, 301, 600, 0}}, 2},
		"the older file is read second": {[]activePeriod{{1, 11, 201, 300, 0}, {1, 10, 100, 202, 0}}, 1},
	} {
		if got, _ := overlaps(tt.all, byCheck); len(got) != tt.want {
			t.Errorf("%s: %+v, want %d", name, got, tt.want)
		}
	}
}
