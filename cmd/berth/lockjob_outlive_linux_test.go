package main

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/proctest"
)

// The rule: no step of a job works without the lock, or builds on a step that berth has interrupted.

// The trap lacks exit, so the script would take its interrupted step for a finished one.
func TestLockRun_LossInterruptsNoStep(t *testing.T) {
	for _, flags := range []string{"--quiet", "--no-new-commands"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, "exec berth lock run outer --ttl 2s --grace 1s "+flags+
				` sh -c 'trap : TERM; ./work; echo half >published'`).start()
			j.broken.Store(true)
			j.wantExclusion(cli.ExitLost)
			if j.read("published") != "" {
				t.Error("the script has run its next step")
			}
		})
	}
}

// The grace is longer than the test waits, so each process must get SIGTERM in its turn.
func TestLockRun_LossLetsProgramFlush(t *testing.T) {
	t.Parallel()
	j := newLockJob(t, `exec berth lock run outer --ttl 2s --grace 1m sh -c '"$@"; true' - `+
		`sh -c 'trap "echo all >flushed; exit" TERM; ./work & wait'`).start()
	j.broken.Store(true)
	j.wantExclusion(cli.ExitLost)
	if j.read("flushed") == "" {
		t.Error("the program got no SIGTERM")
	}
}

func TestLockRun_WaitsForBackgroundStep(t *testing.T) {
	finish := func(j *lockJob) { _ = os.Remove(j.path("work")) }
	for name, tt := range map[string]struct {
		end    func(*lockJob)
		status int
	}{
		"it finishes": {finish, 0},
		"signal":      {func(j *lockJob) { j.signal(syscall.SIGTERM) }, cli.ExitInterrupted},
		"lost":        {func(j *lockJob) { j.broken.Store(true) }, cli.ExitLost},
		"suspended": {func(j *lockJob) {
			j.signal(syscall.SIGTSTP)
			j.awaitSuspension()
			j.signal(syscall.SIGCONT)
			finish(j)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, `exec berth lock run outer --ttl 4s sh -c '
				setsid sleep 600 &
				while [ -e work ]; do sleep 0.05; done &
				echo $! >worker'`).start()
			j.await("berth waits or exits", func() bool { return strings.Contains(j.read("output"), "background") })
			if j.hasExited() || j.closed.Load() > 0 {
				t.Fatal("berth has released the lock while a step runs")
			}
			tt.end(j)
			j.wantExclusion(tt.status)
		})
	}
}

func TestLockRun_JobDiesWithBerth(t *testing.T) {
	for name, sign := range map[string]int{"berth": 1, "its process group": -1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, `exec berth lock run outer sh -c '(env -i PATH="$PATH" setsid ./work stubborn &); sleep 600'`).start()
			j.await("berth has its witness", func() bool { return j.count("cat") == 1 })
			worker := j.pid("worker")
			_ = syscall.Kill(sign*j.cmd.Process.Pid, syscall.SIGKILL)
			j.await("all processes have exited", func() bool { return !proctest.Runs(worker) && len(proctest.Marked(j.mark)) == 0 })
		})
	}
}

// make passes its job server in this way.
func TestLockRun_PassesOpenFiles(t *testing.T) {
	t.Parallel()
	j := newLockJob(t, `exec berth lock run outer sh -c 'echo $$ >&3' 3>worker`).start()
	j.wantExclusion(0)
}
