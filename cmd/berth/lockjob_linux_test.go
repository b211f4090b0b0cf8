package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/apiv1"
)

// workerScript stands for the work that a lock protects. It writes its pid to the file "worker" and
// runs until it is killed, or until the test removes its directory.
const workerScript = `#!/bin/sh
[ "$1" = stubborn ] && trap "" TERM INT QUIT HUP
echo $$ >worker
while [ -e worker ]; do sleep 0.05; done
`

// lockJob is a berth lock run in a process of its own, and the server that it talks to.
type lockJob struct {
	renewingLockServer
	t      *testing.T
	cmd    *exec.Cmd
	exited chan struct{}
	mark   string        // in the environment of all its processes
	ttl    time.Duration // of a renewed session; set it before start

	broken  atomic.Bool  // the server reports the lock "outer" as broken
	overlap atomic.Int32 // sessions that were closed while the worker was running
}

// newLockJob prepares a shell script that has berth in its PATH and ./work in its directory.
func newLockJob(t *testing.T, script string) *lockJob {
	t.Helper()
	skipWithoutSetsid(t, script)
	j := &lockJob{t: t, cmd: exec.Command("sh", "-c", script), exited: make(chan struct{}), ttl: time.Minute}
	j.cmd.Dir = t.TempDir()
	// Another test may fork while this process has the file open, and exec would fail with ETXTBSY.
	syscall.ForkLock.RLock()
	err := os.WriteFile(j.path("work"), []byte(workerScript), 0o755)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	j.mark = "BERTH_TEST=" + rand.Text()
	j.cmd.Env = append(os.Environ(), j.mark, "BERTH_SERVER="+serveLocks(t, j), "BERTH_TTL=1m", "BERTH_GRACE=100ms",
		"PATH="+filepath.Dir(executable)+":"+os.Getenv("PATH"))
	j.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	t.Cleanup(func() {
		for _, pid := range proctest.Marked(j.mark) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		if t.Failed() {
			t.Logf("output:\n%s", j.read("output"))
		}
	})
	return j
}

// start starts the script and waits until the worker runs.
func (j *lockJob) start() *lockJob {
	j.t.Helper()
	output, err := os.Create(j.path("output"))
	if err != nil {
		j.t.Fatal(err)
	}
	defer func() { _ = output.Close() }()
	j.cmd.Stdout, j.cmd.Stderr = output, output
	if err := j.cmd.Start(); err != nil {
		j.t.Fatal(err)
	}
	go func() {
		_ = j.cmd.Wait()
		close(j.exited)
	}()
	j.await("the worker has started", func() bool { return j.pid("worker") != 0 })
	return j
}

func (j *lockJob) KeepSession(ctx context.Context, req *apiv1.KeepSessionRequest) (*apiv1.KeepSessionResponse, error) {
	resp, err := j.renewingLockServer.KeepSession(ctx, req)
	resp.Ttl = durationpb.New(j.ttl)
	if j.broken.Load() {
		resp.Lost = []*apiv1.LostLock{{Name: "outer", Token: 5}}
	}
	return resp, err
}

func (j *lockJob) CloseSession(ctx context.Context, req *apiv1.CloseSessionRequest) (*apiv1.CloseSessionResponse, error) {
	if pid := j.pid("worker"); pid != 0 && proctest.Runs(pid) {
		j.overlap.Add(1)
	}
	return j.renewingLockServer.CloseSession(ctx, req)
}

func (j *lockJob) path(name string) string { return filepath.Join(j.cmd.Dir, name) }

func (j *lockJob) read(name string) string {
	b, _ := os.ReadFile(j.path(name))
	return string(b)
}

// pid returns the number in a file, or 0 if it has not been written yet.
func (j *lockJob) pid(name string) int {
	pid, _ := strconv.Atoi(strings.TrimSpace(j.read(name)))
	return pid
}

// count returns how many processes run a program.
func (j *lockJob) count(program string) (n int) {
	for _, pid := range proctest.Marked(j.mark) {
		if strings.HasPrefix(readProcStatus(pid), "Name:\t"+program+"\n") {
			n++
		}
	}
	return n
}

func (j *lockJob) signal(sig syscall.Signal) { _ = j.cmd.Process.Signal(sig) }

func (j *lockJob) await(what string, done func() bool) {
	j.t.Helper()
	for deadline := time.Now().Add(scriptTimeout); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			j.t.Fatalf("timeout waiting until %s", what)
		}
	}
}

func (j *lockJob) hasExited() bool {
	select {
	case <-j.exited:
		return true
	default:
		return false
	}
}

// wantExclusion waits for berth, and checks that it released the lock after the worker had exited.
func (j *lockJob) wantExclusion(status int) {
	j.t.Helper()
	j.await("berth has exited", j.hasExited)
	if proctest.Runs(j.pid("worker")) || j.overlap.Load() > 0 {
		j.t.Error("the worker has outlived the lock")
	}
	if j.closed.Load() == 0 {
		j.t.Error("the lock was not released")
	}
	if j.cmd.ProcessState.ExitCode() != status {
		j.t.Errorf("berth: %v, want exit status %d", j.cmd.ProcessState, status)
	}
}

func suspended(pid int) bool {
	return strings.Contains(readProcStatus(pid), "\nState:\tT")
}

// Each signal either stops the job, or is forwarded and kills the command, which stops the job too.
func TestLockRun_Signals(t *testing.T) {
	want := map[syscall.Signal]int{}
	for _, sig := range []syscall.Signal{
		syscall.SIGINT, syscall.SIGQUIT, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGABRT, syscall.SIGBUS,
		syscall.SIGFPE, syscall.SIGSEGV, syscall.SIGTERM, syscall.SIGSTKFLT, syscall.SIGSYS,
	} {
		want[sig] = 128 + int(syscall.SIGTERM)
	}
	for _, sig := range []syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGVTALRM, syscall.SIGIO, syscall.SIGPWR, 35, 64} {
		want[sig] = 128 + int(sig)
	}
	for sig, status := range want {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, `exec berth lock run outer -- sh -c './work; true'`).start()
			j.signal(sig)
			j.wantExclusion(status)
		})
	}
}

// A command that handles a forwarded signal keeps running, and so does berth.
func TestLockRun_HarmlessSignals(t *testing.T) {
	j := newLockJob(t, `exec berth lock run outer -- sh -c '
		for s in USR1 WINCH XCPU CONT; do trap "echo >got-$s" $s; done
		trap "exit 0" USR2
		./work & while :; do wait; done'`).start()
	j.await("berth ignores signal 34", func() bool {
		mask, _ := strconv.ParseUint(strings.Fields(strings.Split(readProcStatus(j.cmd.Process.Pid), "SigIgn:")[1])[0], 16, 64)
		return mask&(1<<33) != 0
	})
	for _, sig := range []syscall.Signal{syscall.SIGPIPE, syscall.SIGURG, syscall.SIGPROF, syscall.SIGCHLD, 32, 34} {
		j.signal(sig)
	}
	for name, sig := range map[string]syscall.Signal{"USR1": syscall.SIGUSR1, "WINCH": syscall.SIGWINCH, "XCPU": syscall.SIGXCPU, "CONT": syscall.SIGCONT} {
		j.signal(sig)
		j.await("the command has received "+name, func() bool { return j.read("got-"+name) != "" })
	}
	if j.hasExited() || !proctest.Runs(j.pid("worker")) {
		t.Fatal("the job was stopped")
	}
	j.signal(syscall.SIGUSR2)
	j.wantExclusion(0)
}

func readProcStatus(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return string(b)
}

// However a job hides its worker, and however it is stopped, the worker exits before the release.
func TestLockRun_Exclusion(t *testing.T) {
	const nested = "berth lock run inner --grace 1m -- "
	jobs := map[string]string{
		"child":          `sh -c './work stubborn; true'`,
		"daemon":         `sh -c '(env -i PATH="$PATH" setsid ./work stubborn &); sleep 1000'`,
		"nested":         nested + `sh -c './work stubborn; true'`,
		"nested 3 times": nested + nested + nested + `sh -c 'env -i PATH="$PATH" setsid ./work stubborn & wait'`,
	}
	for job, command := range jobs {
		// The shell makes the exit status independent of which signal reaches a nested berth first.
		command = `sh -c '"$@"; true' - ` + command
		for name, tt := range map[string]struct {
			flags  string
			stop   func(*lockJob)
			status int
		}{
			"signal": {"", func(j *lockJob) { j.signal(syscall.SIGTERM) }, 143},
			"repeated signal": {"", func(j *lockJob) {
				j.await("berth has exited", func() bool {
					j.signal(syscall.SIGTERM)
					j.signal(syscall.SIGINT)
					return j.hasExited()
				})
			}, 143},
			"lost": {"--ttl 2s", func(j *lockJob) { j.broken.Store(true) }, cli.ExitLost},
		} {
			t.Run(job+"/"+name, func(t *testing.T) {
				t.Parallel()
				j := newLockJob(t, "exec berth lock run outer "+tt.flags+" -- "+command).start()
				tt.stop(j)
				j.wantExclusion(tt.status)
			})
		}
	}
}

func TestLockRun_CommandExits(t *testing.T) {
	for name, tt := range map[string]struct {
		exit    string
		status  int
		stopped bool
	}{
		"success":                 {"exit 0", 0, false},
		"failure":                 {"exit 255", 255, false},
		"killed":                  {"kill -KILL $$", 137, true},
		"its child was killed":    {`sh -c "kill -KILL \$\$"; exit $?`, 137, true},
		"traps a signal to group": {`trap "exit 0" TERM; kill -TERM 0`, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newLockJob(t, `exec berth lock run outer -- sh -c 'setsid ./work & until [ -s worker ]; do sleep 0.01; done; `+tt.exit+`'`).start()
			if tt.stopped {
				j.wantExclusion(tt.status)
				return
			}
			j.await("berth has exited", j.hasExited)
			if j.cmd.ProcessState.ExitCode() != tt.status || !proctest.Runs(j.pid("worker")) || !strings.Contains(j.read("output"), "left background processes") {
				t.Errorf("berth: %v, want exit status %d, a note, and a running worker", j.cmd.ProcessState, tt.status)
			}
		})
	}
}

// A repeated signal does not shorten the grace, and a suspended process gets to use it.
func TestLockRun_Grace(t *testing.T) {
	j := newLockJob(t, `exec berth lock run outer --grace 1m -- sh -c '
		trap "echo >stopping; read x; exit 3" TERM
		echo $$ >worker; kill -STOP $$; exit 4'`)
	stdin, finish := pipe(t)
	j.cmd.Stdin = stdin
	j.start().await("the command is suspended", func() bool { return suspended(j.pid("worker")) })
	j.signal(syscall.SIGTERM)
	j.await("the command cleans up", func() bool { return j.read("stopping") != "" })
	for range 5 {
		j.signal(syscall.SIGTERM)
		time.Sleep(20 * time.Millisecond)
	}
	_ = finish.Close()
	j.wantExclusion(3)
}

// A process that the shell started before it ran exec is a child of berth, but not part of the job.
func TestLockRun_InheritedChild(t *testing.T) {
	j := newLockJob(t, `sleep 1000 & echo $! >helper; exec berth lock run outer -- sh -c '(env -i PATH="$PATH" ./work &); sleep 1000'`).start()
	j.signal(syscall.SIGTERM)
	j.wantExclusion(143)
	if !proctest.Runs(j.pid("helper")) {
		t.Error("berth has killed a process that it did not start")
	}
}

// skipWithoutSetsid skips a test whose script needs setsid(1), if that is not installed. The test
// would otherwise wait for a process that never starts.
func skipWithoutSetsid(t *testing.T, script string) {
	t.Helper()
	if _, err := exec.LookPath("setsid"); err != nil && strings.Contains(script, "setsid") {
		t.Skip("needs setsid of util-linux")
	}
}
