package runner

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/lookupclient/apiv1"
)

// A process that is stopped and immediately restarted is not recorded as crashed, and its exit
// status is recorded.
func TestCluster_RestartIsNoCrash(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	var b bytes.Buffer
	rec := history.NewRecorder(&b, func() int64 { return 0 })
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
	w := &worker{kind: "server", Process: newProcess(t, site, "s1", "sleep", "60")}
	const rounds = 50
	for range rounds {
		must.Succeed(t, k.launch(w))
		must.Succeed(t, stopAll([]*worker{w}))
	}
	k.exitWatchers.Wait()
	must.Succeed(t, rec.Close())
	if n := strings.Count(b.String(), `"what":"exit","status":"signal: terminated"`); n != rounds || strings.Contains(b.String(), `"what":"crash"`) {
		t.Errorf("%d graceful exits, want %d and no crash:\n%s", n, rounds, b.String())
	}
}

// A server that exits with an error after SIGTERM has crashed. So has a member, if the scenario has
// only graceful faults. In other scenarios the member may be unable to leave.
func TestCluster_ErrorAfterSIGTERMIsCrash(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	var b bytes.Buffer
	rec := history.NewRecorder(&b, func() int64 { return 0 })
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
	for _, kind := range []string{"server", "member"} {
		w := &worker{kind: kind, mustExitCleanly: kind == "server", Process: newProcess(t, site, kind, "sh", "-c", "trap 'exit 3' TERM; echo ready; while :; do sleep 0.01; done")}
		must.Succeed(t, k.launch(w))
		if !k.await(t.Context(), func() bool { return w.Tail(100) == "ready" }) {
			t.Fatal("timed out waiting for the process to start")
		}
		must.Succeed(t, stopAll([]*worker{w}))
	}
	k.exitWatchers.Wait()
	must.Succeed(t, rec.Close())
	for kind, what := range map[string]string{"server": history.ProcessCrash, "member": history.ProcessExit} {
		if want := fmt.Sprintf(`"kind":"%s","what":"%s","status":"exit status 3"`, kind, what); !strings.Contains(b.String(), want) {
			t.Errorf("want %s in the history:\n%s", want, b.String())
		}
	}
}

// A member that restarts after all its original servers were replaced gets the current servers.
func TestCluster_MemberGetsCurrentServers(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	rec := history.NewRecorder(io.Discard, func() int64 { return 0 })
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec, hosts: &hosts{}}
	log := filepath.Join(t.TempDir(), "stdout.log")
	w := &worker{kind: "member", Process: &procs.Process{Config: procs.Config{Name: "m1", Args: []string{"echo", "--servers", "first:1", "--kinds", "room"}, Log: log, Site: site}}}
	w.expectExit()
	k.members = []*worker{w}
	for _, servers := range [][]string{{"a:1", "b:1"}, {"c:1"}} {
		k.mu.servers = nil
		for _, s := range servers {
			k.mu.servers = append(k.mu.servers, &server{grpc: s})
		}
		must.Succeed(t, k.launch(w))
		<-w.Done()
	}
	k.exitWatchers.Wait()
	must.Succeed(t, rec.Close())
	if output, err := os.ReadFile(log); string(output) != "--servers a:1,b:1 --kinds room\n--servers c:1 --kinds room\n" {
		t.Errorf("arguments = %q, %v; want the current servers at each start", output, err)
	}
}

// A process that two faults have paused resumes only after both have ended.
func TestCluster_PausesNest(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	rec := history.NewRecorder(io.Discard, func() int64 { return 0 })
	w := &worker{kind: "client", Process: newProcess(t, site, "l1", "sleep", "60")}
	k := &cluster{config: &Config{}, rec: rec, lockers: []*worker{w}}
	must.Succeed(t, w.Process.Start())
	for i, step := range []struct {
		do      func(string) error
		stopped bool
	}{{k.Pause, true}, {k.Pause, true}, {k.Resume, true}, {k.Resume, false}, {k.Pause, true}, {k.resume, false}} {
		if err := step.do("l1"); err != nil || w.Stopped() != step.stopped {
			t.Errorf("step %d: Stopped = %t, want %t (%v)", i, w.Stopped(), step.stopped, err)
		}
	}
	if err := errors.Join(w.Process.Kill(), rec.Close()); err != nil {
		t.Error(err)
	}
}

// A process that is paused while it is down restarts paused, and resumes after both faults have
// ended.
func TestCluster_PauseWhileDown(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	rec := history.NewRecorder(io.Discard, func() int64 { return 0 })
	w := &worker{kind: "server", Process: newProcess(t, site, "s1", "sleep", "60")}
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
	k.mu.servers = []*server{{worker: w}}
	must.Succeed(t, k.launch(w))
	for i, step := range []struct {
		do            func(string) error
		runs, stopped bool
	}{
		{k.Kill, false, false}, {k.Pause, false, false}, {k.Start, true, true}, {k.Resume, true, false},
		{k.Kill, false, false}, {k.Pause, false, false}, {k.Resume, false, false}, {k.Start, true, false},
		{k.Pause, true, true}, {k.Kill, false, false}, {k.Start, true, true}, {k.resume, true, false},
	} {
		if err := step.do("s1"); err != nil || w.Runs() != step.runs || w.Stopped() != step.stopped {
			t.Errorf("step %d: runs %t, want %t; stopped %t, want %t (%v)", i, w.Runs(), step.runs, w.Stopped(), step.stopped, err)
		}
	}
	err := w.Process.Kill()
	k.exitWatchers.Wait()
	if err := errors.Join(err, rec.Close()); err != nil {
		t.Error(err)
	}
}

// A process that two faults have killed restarts only after both have ended. Healing its disk ends
// neither.
func TestCluster_KillsNest(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	rec := history.NewRecorder(io.Discard, func() int64 { return 0 })
	w := &worker{kind: "server", Process: newProcess(t, site, "s1", "sleep", "60")}
	k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
	k.mu.servers = []*server{{worker: w}}
	must.Succeed(t, k.launch(w))
	lose := func(name string) error { return k.PowerLoss([]string{name}, 0, 1) }
	for i, step := range []struct {
		do   func(string) error
		runs bool
	}{
		{k.Kill, false}, {lose, false}, {k.Revive, false}, {k.Start, false}, {k.Start, true},
		{k.Stop, false}, {k.Kill, false}, {k.Start, false}, {k.Start, true},
		{func(string) error { return w.Process.Kill() }, false}, {k.Revive, true}, {k.Kill, false}, {k.ensureRunning, true},
	} {
		if err := step.do("s1"); err != nil || w.Runs() != step.runs {
			t.Errorf("step %d: Runs = %t, want %t (%v)", i, w.Runs(), step.runs, err)
		}
	}
	if err := k.Kill("s1"); err != nil {
		t.Error(err)
	}
	k.exitWatchers.Wait()
	if err := rec.Close(); err != nil {
		t.Error(err)
	}
}

// Machines boot at different times, so each process has its own clock offset. The offset survives a
// restart and is recorded.
func TestCluster_ClockOffsetPerProcess(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	var b bytes.Buffer
	k := &cluster{config: &Config{Scenario: Scenario{Faults: clocks}, Note: t.Logf}, rec: history.NewRecorder(&b, func() int64 { return 0 }), resourceSocket: "/run/resource"}
	started := map[time.Duration]string{}
	for _, life := range []string{"1 s1", "1 s2", "1 m1", "2 s1"} {
		var name string
		if _, err := fmt.Sscan(life, &k.config.Seed, &name); err != nil {
			t.Fatal(err)
		}
		ahead := k.startClock(name).Step
		if ahead <= 0 || started[ahead] != "" || k.startClock(name).Step != ahead {
			t.Errorf("%s: clock offset = %v, then %v; want it positive, stable and not among %v", life, ahead, k.startClock(name).Step, started)
		}
		started[ahead] = life
	}
	w := &worker{kind: "server", leaving: true, Process: newProcess(t, site, "s1", "true")}
	err := k.launch(w)
	k.exitWatchers.Wait()
	must.Succeed(t, errors.Join(err, k.rec.Close()))
	if says := fmt.Sprintf(`"status":"its clock is %v ahead"`, k.startClock("s1").Step.Round(time.Second)); !strings.Contains(b.String(), says) {
		t.Errorf("want %s:\n%s", says, b.String())
	}
}

// A process that has just started does not listen on its clock socket yet.
func TestCluster_SetClockAfterStart(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	dir := t.TempDir()
	k := &cluster{config: &Config{Scenario: Scenario{Faults: clocks}}, resourceSocket: filepath.Join(dir, "resource")}
	k.members = []*worker{{kind: "member", Process: &procs.Process{Config: procs.Config{Name: "m1", Args: []string{"sleep", "60"}, Log: filepath.Join(dir, "stdout.log"), Site: site}}}}
	must.Succeed(t, k.members[0].Process.Start())
	received := make(chan string, 1)
	time.AfterFunc(300*time.Millisecond, func() {
		var line string
		l, err := net.Listen("unix", filepath.Join(dir, "m1.clock"))
		if err == nil {
			var conn net.Conn
			if conn, err = l.Accept(); err == nil {
				line, err = bufio.NewReader(conn).ReadString('\n')
				_, e := io.WriteString(conn, "\"\"\n")
				err = errors.Join(err, e, conn.Close())
			}
			err = errors.Join(err, l.Close())
		}
		received <- fmt.Sprint(line, err)
	})
	if _, err := k.Clock("m1", nemesis.ClockFault{RatePPM: 50_000}); err != nil {
		t.Fatal(err)
	}
	if got := <-received; got != "{\"RatePPM\":50000,\"Step\":0,\"Wall\":0}\n<nil>" {
		t.Errorf("clock request = %s, want a rate of 50000 ppm", got)
	}
}

// Failing to set a clock is an error, unless the process was paused or killed in the meantime.
func TestCluster_SetClockTimeout(t *testing.T) {
	for name, stops := range map[string]bool{"it runs": false, "it is stopped meanwhile": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // waits for the response timeout
			site := procs.OpenMachine()
			defer site.Close()
			dir, err := shortDir(t.TempDir())
			must.Succeed(t, err)
			defer func() { _ = os.RemoveAll(dir) }()
			m := procs.Process{Config: procs.Config{Name: "m1", Args: []string{"sleep", "60"}, Log: filepath.Join(dir, "stdout.log"), Site: site}}
			k := &cluster{config: &Config{Scenario: Scenario{Faults: []nemesis.Fault{{Kind: nemesis.Drift}}}}, resourceSocket: filepath.Join(dir, "guarded"), members: []*worker{{kind: "member", Process: &m}}}
			must.Succeed(t, m.Start())
			l, err := net.Listen("unix", filepath.Join(dir, "m1.clock"))
			must.Succeed(t, err)
			defer func() { _ = l.Close() }()
			if stops {
				time.AfterFunc(100*time.Millisecond, func() {
					if err := errors.Join(m.Pause(), m.Resume()); err != nil {
						t.Error(err)
					}
				})
			}
			if _, err := k.Clock("m1", nemesis.ClockFault{RatePPM: 50_000}); errors.Is(err, os.ErrDeadlineExceeded) == stops {
				t.Errorf("Clock = %v, want a timeout only if the process was not paused", err)
			}
		})
	}
}

// A server that is being removed may exit on its own, even if another fault has just restarted it.
func TestCluster_ExitOnRemovalIsNoCrash(t *testing.T) {
	site := procs.OpenMachine()
	defer site.Close()
	historyOf := func(leaving ...bool) string {
		var b bytes.Buffer
		rec := history.NewRecorder(&b, func() int64 { return 0 })
		k := &cluster{config: &Config{Note: t.Logf}, rec: rec}
		w := &worker{kind: "server", Process: newProcess(t, site, "s1", "false")}
		for _, yes := range leaving {
			w.setLeaving(yes)
		}
		must.Succeed(t, k.launch(w))
		k.exitWatchers.Wait()
		must.Succeed(t, rec.Close())
		return b.String()
	}
	if output := historyOf(true); strings.Contains(output, `"what":"crash"`) || !strings.Contains(output, `"what":"exit"`) {
		t.Errorf("removed server: want an exit and no crash in %s", output)
	}
	for _, stays := range [][]bool{nil, {true, false}} {
		if output := historyOf(stays...); !strings.Contains(output, `"what":"crash"`) {
			t.Errorf("remaining server: want a crash in %s", output)
		}
	}
}

// fakeCluster reports itself as a voter, only once if once is set. It removes a server without
// responding until answers is set.
type fakeCluster struct {
	apiv1.UnimplementedClusterServer
	answers atomic.Bool
	once    bool
	asked   atomic.Bool
}

func (f *fakeCluster) ServerStatus(context.Context, *apiv1.ServerStatusRequest) (*apiv1.ServerStatusResponse, error) {
	if f.asked.Swap(true) && f.once {
		return &apiv1.ServerStatusResponse{}, nil
	}
	return &apiv1.ServerStatusResponse{Role: apiv1.Role_FOLLOWER}, nil
}

func (f *fakeCluster) RemoveServer(ctx context.Context, _ *apiv1.RemoveServerRequest) (*apiv1.RemoveServerResponse, error) {
	if !f.answers.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, apiv1.Status(apiv1.ReasonInvalidArgument, `there is no server "s1"`, nil, 0).Err()
}

// serve listens on address until the test ends, and returns the actual address.
func (f *fakeCluster) serve(t *testing.T, address string) string {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must.Succeed(t, err)
	s := grpc.NewServer()
	apiv1.RegisterClusterServer(s, f)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return l.Addr().String()
}

// If a removal takes effect after its request timed out, the server's exit is not a crash, and the
// server ends up removed.
func TestCluster_UnconfirmedRemoval(t *testing.T) {
	api := &fakeCluster{}
	site := procs.OpenMachine()
	defer site.Close()
	var b bytes.Buffer
	rec := history.NewRecorder(&b, func() int64 { return 0 })
	k := &cluster{hosts: &hosts{machine: site}, config: &Config{Note: t.Logf}, rec: rec}
	process := func(name string) *worker {
		return &worker{kind: "server", mustExitCleanly: true, Process: newProcess(t, site, name, "false")}
	}
	removed, stays := &server{worker: process("s1")}, &server{worker: process("s2"), grpc: api.serve(t, "127.0.0.1:0")}
	k.mu.servers = []*server{removed, stays}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if k.remove(ctx, removed) {
		t.Fatal("remove = true, want it unconfirmed")
	}
	must.Succeed(t, k.ensureRunning("s1")) // as heal does
	k.exitWatchers.Wait()
	api.answers.Store(true)
	k.retryRemovals(t.Context())
	if got := k.Servers(); !slices.Equal(got, []string{"s2"}) {
		t.Errorf("Servers = %v, want [s2]", got)
	}
	must.Succeed(t, rec.Close())
	if output := b.String(); strings.Contains(output, `"what":"crash"`) || !strings.Contains(output, `"what":"removed"`) {
		t.Errorf("want a removal and no crash in:\n%s", output)
	}
}

// A corrupt server that refuses to start has not crashed, even if it refuses again after its
// replacement timed out.
func TestCluster_CorruptServerNotReplaced(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "berth") // s1 refuses to start, and s2 never becomes a voter
	must.Succeed(t, os.WriteFile(binary, []byte("#!/bin/sh\n[ $3 = s1 ] || exec sleep 60\nexit 1\n"), 0o700))
	var b bytes.Buffer
	k := &cluster{rec: history.NewRecorder(&b, func() int64 { return 0 }), config: &Config{
		Binary: binary, Note: t.Logf, Tier: 2, Scenario: Scenario{Servers: 1, Faults: []nemesis.Fault{{Kind: nemesis.Damage}}},
	}}
	var err error
	if k.dir, err = rundir.Create(t.TempDir(), "test", 1, time.Now()); err != nil {
		t.Fatal(err)
	}
	if k.hosts, err = openHosts(k.config, nil, 2); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = k.hosts.close() }()
	s1, err := k.newServerLocked(nil, 1, false)
	must.Succeed(t, err)
	s1.data = t.TempDir()
	must.Succeed(t, os.WriteFile(filepath.Join(s1.data, "log.db"), []byte("log"), 0o600))
	k.mu.servers = []*server{s1}
	(&fakeCluster{once: true}).serve(t, s1.grpc) // until it is corrupted
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if what, _, err := k.Damage(ctx, "s1", 1); err != nil || !strings.Contains(what, "refused to start: s2 was added but is not a voter yet") {
		t.Fatalf("Damage = %q, %v; want a refusal to start and an unfinished replacement", what, err)
	}
	must.Succeed(t, errors.Join(k.ensureRunning("s1"), stopAll([]*worker{k.find("s2")}))) // as heal does
	k.exitWatchers.Wait()
	must.Succeed(t, k.rec.Close())
	if output := b.String(); strings.Contains(output, `"what":"crash"`) {
		t.Errorf("want no crash in:\n%s", output)
	}
}

// With compaction, one server keeps its log for checking the history, and every server compacts
// with some seed.
func TestCluster_OneServerKeepsLog(t *testing.T) {
	keepers := map[string]bool{}
	for seed := range uint64(12) {
		for _, compact := range []bool{true, false} {
			r := &run{config: &Config{Tier: 2, Seed: seed, Scenario: Scenario{Servers: 3, Compact: compact}}, hosts: &hosts{ports: &freeport.Ports{First: 1}}}
			var err error
			if r.dir, err = rundir.Create(t.TempDir(), "test", seed, time.Now()); err != nil {
				t.Fatal(err)
			}
			k, err := newCluster(r)
			must.Succeed(t, err)
			var keep []string
			for _, s := range k.currentServers() {
				if s.Args[slices.Index(s.Args, "--snapshot-entries")+1] == fmt.Sprint(neverSnapshot) {
					keep = append(keep, s.Name)
				}
			}
			if compact && len(keep) == 1 {
				keepers[keep[0]] = true
			} else if compact || len(keep) != 3 {
				t.Errorf("seed %d: %v keep their logs with Compact %t, want one if it is set and otherwise all", seed, keep, compact)
			}
		}
	}
	if len(keepers) != 3 {
		t.Errorf("in 12 runs %v kept their logs, want all three", keepers)
	}
}

func newProcess(t *testing.T, site procs.Site, name string, args ...string) *procs.Process {
	return &procs.Process{Config: procs.Config{Name: name, Args: args, Log: filepath.Join(t.TempDir(), "stdout.log"), Site: site}}
}
