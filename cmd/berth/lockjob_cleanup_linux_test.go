package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// If a job gets SIGTERM, its trap runs once and to its end, as under flock. The grace is longer
// than the test waits, so the trap must also begin without a delay.
func TestLockRun_Cleanup(t *testing.T) {
	const berth = "berth lock run outer --grace 1m "
	// timeout runs its command in another process group.
	const cleanup = `echo begin >>log; timeout 60 sleep 0.3 && sleep 0.1 && echo end >>log`
	toBerth := func(j *lockJob) { j.signal(syscall.SIGTERM) }
	toGroup := func(j *lockJob) { _ = syscall.Kill(-j.cmd.Process.Pid, syscall.SIGTERM) }
	for name, tt := range map[string]struct {
		wrapper string
		stop    func(*lockJob)
	}{
		"flock":                 {"flock file", toGroup},
		"signal":                {berth, toBerth},
		"signal to the group":   {berth, toGroup},
		"job outside the group": {berth + "setsid", toGroup},
		"nested":                {berth + berth, toBerth},
		"lost":                  {berth + "--ttl 4s", func(j *lockJob) { j.broken.Store(true) }},
	} {
		for event, trap := range map[string]string{
			"EXIT": `trap "` + cleanup + `" EXIT`,
			"TERM": `trap "` + cleanup + `; exit" TERM INT`,
		} {
			t.Run(name+"/"+event, func(t *testing.T) {
				t.Parallel()
				for _, program := range []string{"bash", "flock", "timeout"} {
					if _, err := exec.LookPath(program); err != nil {
						t.Skip("needs " + program)
					}
				}
				j := newLockJob(t, "exec "+tt.wrapper+" bash job")
				script := trap + "\n./work\ntrue\n"
				if name == "lost" { // a step in the foreground would delay the trap
					script = trap + "\n./work & wait\n"
				}
				if err := os.WriteFile(j.path("job"), []byte(script), 0o644); err != nil {
					t.Fatal(err)
				}
				j.start().await("each berth has its witness", func() bool {
					return j.count("cat") == strings.Count(tt.wrapper, berth)
				})
				time.Sleep(300 * time.Millisecond) // a younger process may count as part of the cleanup
				tt.stop(j)
				j.await("the wrapper has exited", j.hasExited)
				if name == "flock" { // it does not wait for its command
					j.await("the job has exited", func() bool { return j.count("bash") == 0 })
				}
				if got, want := j.read("log"), "begin\nend\n"; got != want {
					t.Errorf("the cleanup wrote %q, want %q", got, want)
				}
			})
		}
	}
}

// A worker that the first signal does not stop gets SIGTERM without a delay.
func TestLockRun_WorkerMissesSignal(t *testing.T) {
	for name, stop := range map[string]func(*lockJob){
		"interrupt to the group": func(j *lockJob) { _ = syscall.Kill(-j.cmd.Process.Pid, syscall.SIGINT) },
		"berth and its children": func(j *lockJob) {
			for _, pid := range proctest.Marked(j.mark) {
				if strings.Contains(readProcStatus(pid), fmt.Sprintf("\nPPid:\t%d\n", j.cmd.Process.Pid)) {
					_ = syscall.Kill(pid, syscall.SIGTERM)
				}
			}
			j.signal(syscall.SIGTERM)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, "exec berth lock run outer --grace 1m sh -c './work & wait'")
			j.start().await("berth has its witness", func() bool { return j.count("cat") == 1 })
			stop(j)
			j.await("berth has exited", j.hasExited)
		})
	}
}

// If a command exits normally after SIGINT, bash runs the next one. Only SIGTERM stops the script.
func TestLockRun_InterruptStopsScript(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("needs bash")
	}
	for name, trap := range map[string]string{"no trap": "", "EXIT": "trap true EXIT", "TERM": "trap exit TERM"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, "exec berth lock run outer --grace 1m bash job")
			script := trap + `
				sh -c 'trap "exit 1" INT; ./work'
				while [ -e worker ]; do sleep 0.2; done`
			if err := os.WriteFile(j.path("job"), []byte(script), 0o644); err != nil {
				t.Fatal(err)
			}
			j.start().await("berth has its witness", func() bool { return j.count("cat") == 1 })
			_ = syscall.Kill(-j.cmd.Process.Pid, syscall.SIGINT)
			j.await("berth has exited", j.hasExited)
		})
	}
}

// The trap lacks exit, so the script starts its next step, which runs until it is stopped.
func TestLockRun_NewCommands(t *testing.T) {
	const run = "exec berth lock run outer "
	for name, tt := range map[string]struct {
		command       string
		status, notes int
	}{
		"default":  {run + "--grace 3s", 137, 1},
		"quiet":    {run + "--grace 1s --quiet", 137, 0},
		"JSON":     {run + "--grace 1s -o json", 137, 0},
		"flag":     {run + "--grace 1m --no-new-commands", 143, 0},
		"variable": {"export BERTH_NO_NEW_COMMANDS=true; " + run + "--grace 1m", 143, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, tt.command+` sh -c 'trap : TERM; ./work; sleep 600; exit $?'`).start()
			j.signal(syscall.SIGTERM)
			j.wantExclusion(tt.status)
			if got := strings.Count(j.read("output"), "--no-new-commands"); got != tt.notes {
				t.Errorf("got %d notes, want %d", got, tt.notes)
			}
		})
	}
}

// The step has its own process group, and is too young to tell it from a command of the trap.
func TestLockRun_GroupSignalReachesNewStep(t *testing.T) {
	t.Parallel()
	j := newLockJob(t, `exec berth lock run outer --grace 10s sh -c 'trap "exit 7" TERM; sleep 0.3; setsid ./work; true'`).start()
	begin := time.Now()
	_ = syscall.Kill(-j.cmd.Process.Pid, syscall.SIGTERM)
	j.wantExclusion(7)
	// On a busy machine, the step may be old enough to get its signal immediately.
	if took := time.Since(begin); took > 8*time.Second && took < 10*time.Second {
		t.Errorf("the step was stopped after %v, but a cleanup has the whole grace", took)
	}
}
