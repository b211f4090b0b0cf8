package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
)

// A suspended berth does not renew the lock, so no part of the job may run.
func TestLockRun_Suspend(t *testing.T) {
	const job = `sh -c 'setsid ./work stubborn & wait'`
	for name, tt := range map[string]struct {
		args    string
		sig     syscall.Signal
		group   bool // the signals go to the process group, as from a terminal and fg
		expires bool
	}{
		"TSTP":          {args: job, sig: syscall.SIGTSTP},
		"TTIN":          {args: job, sig: syscall.SIGTTIN, group: true},
		"nested Ctrl-Z": {args: "sh -c '\"$@\"; true' - berth lock run inner " + job, sig: syscall.SIGTSTP, group: true},
		"lock expires":  {args: "--ttl 3s --grace 1m " + job, sig: syscall.SIGTSTP, expires: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, "exec berth lock run outer "+tt.args)
			if tt.expires {
				j.ttl = 3 * time.Second
			}
			j.start()
			berth, worker, target := j.cmd.Process.Pid, j.pid("worker"), j.cmd.Process.Pid
			if tt.group {
				target = -berth
			}
			_ = syscall.Kill(target, tt.sig)
			j.awaitSuspension()
			if !suspended(worker) {
				t.Error("the worker runs while berth is suspended")
			}
			if tt.expires {
				time.Sleep(j.ttl)
				_ = syscall.Kill(target, syscall.SIGCONT)
				j.wantExclusion(cli.ExitLost) // without the grace
				return
			}
			_ = syscall.Kill(target, syscall.SIGCONT)
			j.await("the worker is resumed", func() bool { return !suspended(worker) })
			j.signal(syscall.SIGTERM)
			j.wantExclusion(143)
		})
	}
}

// awaitSuspension waits until berth has suspended itself, and fails as soon as berth gives up.
func (j *lockJob) awaitSuspension() {
	j.t.Helper()
	j.await("berth is suspended", func() bool {
		if strings.Contains(j.read("output"), "not suspended") {
			j.t.Fatal("berth could not suspend the job")
		}
		return suspended(j.cmd.Process.Pid)
	})
}

// dash starts a command with vfork. In a loop, Ctrl-Z often reaches the child before its exec.
func TestLockRun_SuspendWhileJobForks(t *testing.T) {
	j := newLockJob(t, `exec berth lock run outer -- sh -c '
		for i in 1 2 3; do
			while [ -e work ]; do sleep 0; done &
		done
		exec ./work'`).start()
	group, worker := -j.cmd.Process.Pid, j.pid("worker")
	for range 20 {
		_ = syscall.Kill(group, syscall.SIGTSTP)
		j.awaitSuspension()
		j.signal(syscall.SIGCONT) // only berth, so that the worker shows when berth is done
		j.await("the worker is resumed", func() bool { return !suspended(worker) })
	}
	j.signal(syscall.SIGTERM)
	j.wantExclusion(143)
}

// If a background job reads from the terminal, its group gets SIGTTIN while berth is still starting
// its second child. The command here repeats the signal to hit that moment.
func TestLockRun_SuspendAtStart(t *testing.T) {
	for range 10 {
		j := newLockJob(t, `exec berth lock run outer -- sh -c '
			trap "" TTIN
			echo $$ >worker
			while :; do kill -TTIN 0; done'`).start()
		j.awaitSuspension()
	}
}
