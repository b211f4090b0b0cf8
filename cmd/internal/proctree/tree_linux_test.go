package proctree

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"
)

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for begin := time.Now(); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Since(begin) > time.Minute {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// startScript starts a tree, and kills it at the end of the test.
func startScript(t *testing.T, script string, args ...string) *Tree {
	t.Helper()
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	tree, err := Start(exec.Command("sh", append([]string{"-c", script, "sh"}, args...)...), "PROCTREE_TEST")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { killAll(t, tree) })
	return tree
}

func killAll(t *testing.T, tree *Tree) {
	t.Helper()
	await(t, "the end of the tree", func() bool {
		left, running := tree.Remaining()
		SignalAll(left, syscall.SIGKILL)
		return !running
	})
}

func awaitExit(t *testing.T, tree *Tree, want int) {
	t.Helper()
	await(t, "the command's exit", func() bool {
		tree.Reap()
		return tree.Exited
	})
	if tree.Status != want {
		t.Errorf("got status %d, want %d", tree.Status, want)
	}
}

func awaitProgram(t *testing.T, pid int, name string) {
	t.Helper()
	await(t, name, func() bool {
		got, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/comm")
		return string(got) == name+"\n"
	})
}

// A daemon has no parent, and has left the command's session and environment.
func TestTree_FindsDaemon(t *testing.T) {
	tree := startScript(t, "setsid env -i sleep 600 & exit 7")
	awaitExit(t, tree, 7)
	for _, p := range tree.List() {
		awaitProgram(t, p.pid, "sleep")
	}
	left, running := tree.Remaining()
	if len(left) != 1 || !running {
		t.Fatalf("got %v and running %t, want the daemon", left, running)
	}
	killAll(t, tree)
	if isListed(left[0].pid) {
		t.Error("the daemon has survived")
	}
}

func TestTree_SparesEarlierChildren(t *testing.T) {
	earlier := startScript(t, "exec sleep 600")
	killAll(t, startScript(t, "exec sleep 600"))
	if !isListed(earlier.pid) {
		t.Error("a child that is older than the tree was killed")
	}
}

func TestTree_GuardIsKilled(t *testing.T) {
	tree := startScript(t, "sleep 600 & wait")
	await(t, "the child", func() bool { return len(tree.List()) == 2 })
	if err := syscall.Kill(tree.guard.pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	awaitExit(t, tree, 128+int(syscall.SIGKILL))
	if _, running := tree.Remaining(); !running {
		t.Error("the tree has lost the command's child")
	}
}

// A guard blocks and catches signals, which must not show in the command.
func TestTree_CommandInheritsSignalSettings(t *testing.T) {
	const script = `exec grep -E "^Sig(Blk|Ign)" /proc/self/status >"$1"`
	direct, guarded := filepath.Join(t.TempDir(), "direct"), filepath.Join(t.TempDir(), "guarded")
	if err := exec.Command("sh", "-c", script, "sh", direct).Run(); err != nil {
		t.Fatal(err)
	}
	awaitExit(t, startScript(t, script, guarded), 0)
	want, _ := os.ReadFile(direct)
	if got, _ := os.ReadFile(guarded); string(got) != string(want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRoots(t *testing.T) {
	tree := startScript(t, "sleep 600 & sleep 600 & wait")
	await(t, "three processes", func() bool { return len(tree.List()) == 3 })
	if got := PIDs(Roots(tree.List())); !slices.Equal(got, []int{tree.pid}) {
		t.Errorf("got %v, want only the command %d", got, tree.pid)
	}
}

func TestTermination_Suspended(t *testing.T) {
	for want, spared := range map[int]bool{128 + int(syscall.SIGTERM): false, 3: true} {
		tree := startScript(t, "kill -STOP $$; exit 3")
		await(t, "the suspension", func() bool { return tree.List()[0].Idle })
		list := tree.List()
		targets := list
		if spared {
			targets = nil
		}
		NewTermination(targets).Signal(list)
		awaitExit(t, tree, want)
	}
}

func TestParseProcess_NameLooksLikeFields(t *testing.T) {
	const name = "a) T 1 (b"
	script := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(script, []byte("#!/bin/sh\nsleep 600 & wait\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	tree := startScript(t, `exec "$1"`, script)
	awaitProgram(t, tree.pid, name)
	if p, ok := parseProcess(tree.pid); !ok || p.Idle || p.parent != tree.guard.pid {
		t.Errorf("got %+v, want a running child of %d", p, tree.guard.pid)
	}
}

func TestWitness(t *testing.T) {
	for name, tt := range map[string]struct {
		sent, want syscall.Signal
		since      time.Duration
	}{
		"no signal":        {0, 0, -time.Hour},
		"signal":           {syscall.SIGTERM, syscall.SIGTERM, -time.Hour},
		"suspended":        {syscall.SIGSTOP, 0, -time.Hour},
		"old signal":       {syscall.SIGTERM, 0, time.Hour},
		"forwarded signal": {syscall.SIGUSR1, 0, -time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			tree := startScript(t, "exec sleep 600")
			tree.StartWitness()
			await(t, "the witness's child", func() bool { return len(tree.witness.processes()) == 2 })
			both := tree.witness.processes()
			cat := both[slices.IndexFunc(both, func(p Process) bool { return p.pid != tree.witness.pid })]
			awaitProgram(t, cat.pid, "cat")
			if err := syscall.Kill(cat.pid, tt.sent); err != nil {
				t.Fatal(err)
			}
			if got := tree.StopWitness(time.Now().Add(tt.since)); got != tt.want {
				t.Errorf("got signal %d, want %d", got, tt.want)
			}
			if got := PIDs(tree.List()); !slices.Equal(got, []int{tree.pid}) {
				t.Errorf("got %v, want only the command %d", got, tree.pid)
			}
		})
	}
}

func TestTreeTermination_ChildMissingFromList(t *testing.T) {
	for _, trap := range []string{"", "trap 'exit 143' TERM; "} {
		tree := startScript(t, trap+"sleep 600 & wait")
		await(t, "the child", func() bool { return len(tree.List()) == 2 })
		list := tree.List()
		child := slices.IndexFunc(list, func(p Process) bool { return p.pid != tree.pid })
		awaitProgram(t, list[child].pid, "sleep")
		termination := NewTreeTermination(Roots(list))
		await(t, "the exit of both", func() bool {
			left, running := tree.Remaining()
			termination.Signal(left)
			return !running
		})
	}
}
