package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/apiv1"
)

// pipe returns a pipe that is closed when the test ends.
func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}

// renewingLockServer is a fakeLockServer that renews sessions and counts the closed ones.
type renewingLockServer struct {
	hangingLockServer
	closed atomic.Int32
}

func (*renewingLockServer) KeepSession(context.Context, *apiv1.KeepSessionRequest) (*apiv1.KeepSessionResponse, error) {
	return &apiv1.KeepSessionResponse{Ttl: durationpb.New(time.Minute)}, nil
}

func (l *renewingLockServer) CloseSession(context.Context, *apiv1.CloseSessionRequest) (*apiv1.CloseSessionResponse, error) {
	l.closed.Add(1)
	return &apiv1.CloseSessionResponse{}, nil
}

// Ctrl-C also reaches the command, so berth lets the command handle it.
func TestLockRun_TerminalInterrupt(t *testing.T) {
	for signal, key := range map[string]string{"INT": "\x03", "QUIT": "\x1c"} {
		t.Run(signal, func(t *testing.T) { testInterruptKey(t, signal, key) })
	}
}

func testInterruptKey(t *testing.T, signal, key string) {
	keyboard, terminal := openTerminal(t)
	c := exec.Command(executable, "lock", "run", "nightly", "--server", serveLocks(t, &renewingLockServer{}), "--", "sh", "-c",
		`ulimit -c 0; trap "sleep 0.2; echo cleaned; exit 3" `+signal+`; echo ready; while :; do sleep 0.01; done`)
	c.Stdin, c.Stdout, c.Stderr = terminal, terminal, terminal
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	_ = terminal.Close()
	var printed []string
	for lines := bufio.NewScanner(keyboard); lines.Scan(); { // until all processes have closed the terminal
		printed = append(printed, strings.TrimSpace(lines.Text()))
		if printed[len(printed)-1] == "ready" {
			if _, err := keyboard.WriteString(key); err != nil {
				t.Fatal(err)
			}
		}
	}
	_ = c.Wait()
	if all := strings.Join(printed, "\n"); !strings.Contains(all, "cleaned\n") || c.ProcessState.ExitCode() != 3 {
		t.Errorf("got exit status %d, want 3 after the cleanup; output:\n%s", c.ProcessState.ExitCode(), all)
	}
}

// markingLockServer records the marked processes when a session is closed.
type markingLockServer struct {
	renewingLockServer
	mark    string
	running chan []int
}

func (g *markingLockServer) CloseSession(ctx context.Context, req *apiv1.CloseSessionRequest) (*apiv1.CloseSessionResponse, error) {
	g.running <- proctest.Marked(g.mark)
	return g.renewingLockServer.CloseSession(ctx, req)
}

// Closing the terminal stops the whole job before the lock is released. A process that received the
// hangup first gets time to exit by itself.
func TestLockRun_TerminalHangup(t *testing.T) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // so that berth does not inherit an ignored SIGHUP under nohup
	defer signal.Stop(hangups)
	const run = ` lock run nightly --timeout 5s -- sh -c 'trap "sleep 0.3; echo >cleaned; exit" SIGNAL; setsid sh -c "echo ready; exec sleep 1007" & while :; do sleep 0.01; done'`
	skipWithoutSetsid(t, run)
	for name, script := range map[string]string{
		"the shell leads the session": `"$BERTH"` + strings.Replace(run, "SIGNAL", "HUP", 1) + "; exit",
		"berth leads the session":     `exec "$BERTH"` + strings.Replace(run, "SIGNAL", "TERM", 1),
	} {
		t.Run(name, func(t *testing.T) {
			keyboard, terminal := openTerminal(t)
			server := &markingLockServer{mark: "BERTH_TEST=" + rand.Text(), running: make(chan []int, 1)}
			c := exec.Command("sh", "-c", script)
			c.Dir, c.Env = t.TempDir(), append(os.Environ(), server.mark, "BERTH="+executable, "BERTH_SERVER="+serveLocks(t, server))
			c.Stdin, c.Stdout, c.Stderr = terminal, terminal, terminal
			c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			_ = terminal.Close()
			defer func() {
				for _, pid := range proctest.Marked(server.mark) {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
				_ = c.Wait()
			}()
			for lines := bufio.NewScanner(keyboard); lines.Scan() && strings.TrimSpace(lines.Text()) != "ready"; {
			}
			_ = keyboard.Close()
			for over := time.After(scriptTimeout); ; {
				select {
				case running := <-server.running:
					if len(running) != 1 { // berth itself
						t.Errorf("lock released while still running: %v", running)
					}
					if _, err := os.Stat(filepath.Join(c.Dir, "cleaned")); err != nil {
						t.Errorf("the command did not clean up: %v", err)
					}
					return
				case <-time.After(10 * time.Millisecond):
					// SIGHUP can arrive twice: from the shell, and from the kernel when the shell
					// exits
					_ = c.Process.Signal(syscall.SIGHUP)
				case <-over:
					t.Fatalf("lock not released; still running: %v", proctest.Marked(server.mark))
				}
			}
		})
	}
}

// Under nohup, a job outlives its terminal.
func TestLockRun_Nohup(t *testing.T) {
	c := exec.Command("sh", "-c", `trap "" HUP; exec "$0" lock run nightly -- sh -c "echo ready; read x; exit 7"`, executable)
	c.Env = append(os.Environ(), "BERTH_SERVER="+serveLocks(t, &renewingLockServer{}))
	begun, out := pipe(t)
	in, finish := pipe(t)
	c.Stdin, c.Stdout = in, out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := begun.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	if err := c.Process.Signal(syscall.SIGHUP); err != nil {
		t.Error(err)
	}
	time.Sleep(50 * time.Millisecond)
	_ = finish.Close()
	_ = c.Wait()
	if c.ProcessState.ExitCode() != 7 {
		t.Errorf("berth: %v, want exit status 7", c.ProcessState)
	}
}
