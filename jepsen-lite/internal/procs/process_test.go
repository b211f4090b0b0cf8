package procs

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// process returns a Process that runs a shell script on the local machine.
func process(t *testing.T, script string) *Process {
	t.Helper()
	m := OpenMachine()
	t.Cleanup(m.Close)
	return &Process{Config: Config{Name: "test", Args: []string{"/bin/sh", "-c", script}, Log: filepath.Join(t.TempDir(), "log"), Site: m}}
}

func start(t *testing.T, p *Process) {
	t.Helper()
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
}

// state returns the kernel's state of a process: S or R if it is running, T if it is stopped.
func state(t *testing.T, pid int) string {
	t.Helper()
	stat, err := proctest.Stat(pid)
	if err != nil {
		return "gone"
	}
	return stat.State
}

// await waits until a process is in the given state.
func await(t *testing.T, pid int, want string) {
	t.Helper()
	for deadline := time.Now().Add(5 * time.Second); state(t, pid) != want; {
		if time.Now().After(deadline) {
			t.Fatalf("process %d is %s, want %s", pid, state(t, pid), want)
		}
	}
}

func TestProcess_Restart(t *testing.T) {
	p := process(t, "echo life; exec sleep 60")
	if err := p.Kill(); !errors.Is(err, ErrEnded) {
		t.Errorf("Kill before the start: %v, want ErrEnded", err)
	}
	start(t, p)
	if err := p.Start(); !errors.Is(err, ErrRuns) {
		t.Errorf("Start twice: %v, want ErrRuns", err)
	}
	if err := p.Kill(); err != nil || p.Runs() || p.ExitStatus() != "signal: killed" {
		t.Errorf("Kill = %v, running %t (%s); want it killed", err, p.Runs(), p.ExitStatus())
	}
	start(t, p)
	if err := p.Stop(5 * time.Second); err != nil || p.Runs() {
		t.Errorf("Stop = %v, running %t; want it stopped", err, p.Runs())
	}
	if err := p.Stop(time.Second); err != nil {
		t.Errorf("Stop after the exit: %v", err)
	}
}

func TestProcess_PauseAndResume(t *testing.T) {
	p := process(t, "exec sleep 60")
	start(t, p)
	if err := p.Pause(); err != nil || !p.Stopped() || !p.Runs() {
		t.Errorf("Pause = %v, paused %t, running %t; want nil, true, true", err, p.Stopped(), p.Runs())
	}
	await(t, p.PID(), "T")
	if err := p.Resume(); err != nil || p.Stopped() {
		t.Errorf("Resume = %v, paused %t; want nil, false", err, p.Stopped())
	}
	await(t, p.PID(), "S")
	if err := errors.Join(p.Pause(), p.Kill()); err != nil || p.Stopped() {
		t.Errorf("Kill while paused = %v, paused %t; want nil, false", err, p.Stopped())
	}
}

func TestProcess_StopKillsAfterTimeout(t *testing.T) {
	p := process(t, "trap '' TERM; echo deaf; while :; do sleep 0.05; done")
	start(t, p)
	for deadline := time.Now().Add(5 * time.Second); p.Tail(100) != "deaf" && time.Now().Before(deadline); {
	}
	if err := p.Stop(100 * time.Millisecond); err == nil || !strings.Contains(err.Error(), "was killed") || p.Runs() {
		t.Errorf("Stop = %v, running %t; want an error and the process killed", err, p.Runs())
	}
}

func TestProcess_Crashes(t *testing.T) {
	p := process(t, "")
	if found, err := p.Crashes(); err != nil || len(found) != 0 {
		t.Errorf("Crashes without a log = %v, %v; want none", found, err)
	}
	text := "all is well\n  panic: in the middle of a line is none\npanic: boom\n\ngoroutine 1\nWARNING: DATA RACE\n"
	if err := os.WriteFile(p.Log, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if found, err := p.Crashes(); err != nil || len(found) != 2 || found[0] != "panic: boom" {
		t.Errorf("Crashes = %q, %v; want two, starting with the panic", found, err)
	}
}

func TestMachine_CloseKillsProcesses(t *testing.T) {
	m := OpenMachine()
	p := &Process{Config: Config{Name: "test", Args: []string{"/bin/sleep", "60"}, Log: filepath.Join(t.TempDir(), "log"), Site: m}}
	start(t, p)
	if err := p.Pause(); err != nil {
		t.Fatal(err)
	}
	m.Close()
	select {
	case <-p.Done():
	case <-time.After(5 * time.Second):
		t.Error("a paused process outlived its site")
		_ = p.Kill()
	}
	if err := p.Start(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Start on a closed site = %v, want net.ErrClosed", err)
	}
}
