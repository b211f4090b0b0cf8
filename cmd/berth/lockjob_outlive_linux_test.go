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

// The uploader is deeper in the tree than its producer, and must not take the producer's death for the end of the data.
func TestLockRun_LossEndsNoInput(t *testing.T) {
	const upload = `sh -c 'cat >/dev/null && echo half >published'; true`
	for name, files := range map[string]struct{ produce, upload string }{
		"no trap":          {"./work; true", upload},
		"uploader's trap":  {"./work; true", "trap 'exit 1' TERM; " + upload},
		"producer's trap":  {"trap 'exit 1' TERM; ./work >/dev/null & wait", upload},
		"trap lacks exit":  {"trap : TERM; ./work; true", upload},
		"traps everywhere": {"trap : TERM; ./work; true", "trap : TERM; " + upload},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, `exec berth lock run outer --ttl 2s --grace 2s sh -c 'sh produce | sh upload; echo next >published'`)
			j.writeScript("produce", files.produce)
			j.writeScript("upload", files.upload)
			j.start()
			j.await("the upload has begun", func() bool { return j.count("cat") == 2 }) // the other is berth's witness
			j.broken.Store(true)
			j.wantExclusion(cli.ExitLost)
			if got := j.read("published"); got != "" {
				t.Errorf("the job has published %q", got)
			}
		})
	}
}

// A parent that waits for its worker must not cost the worker its SIGTERM.
func TestLockRun_LossLetsWorkerFlush(t *testing.T) {
	const worker = `trap "echo all >flushed; exit" TERM; ./work & wait`
	for name, job := range map[string]string{
		"a script waits in its trap":   `sh -c 'trap "wait; exit 1" TERM; sh saver & wait'`,
		"a script defers its trap":     `sh -c 'trap "exit 1" TERM; sh saver; true'`,
		"a program waits for its step": `sh -c 'cp /bin/sh program; exec ./program -c "trap : TERM; ./program saver; true"'`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, "exec berth lock run outer --ttl 2s --grace 4s "+job)
			j.writeScript("saver", worker)
			j.start().broken.Store(true)
			j.wantExclusion(cli.ExitLost)
			if j.read("flushed") == "" {
				t.Error("the worker got no SIGTERM")
			}
		})
	}
}

func (j *lockJob) writeScript(name, text string) {
	if err := os.WriteFile(j.path(name), []byte(text+"\n"), 0o644); err != nil {
		j.t.Fatal(err)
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
			j := newLockJob(t, `exec berth lock run outer --quiet --ttl 4s sh -c '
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
