package main

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/freeport"
)

// serverProcess is a single berth serve in its own session.
type serverProcess struct {
	*exec.Cmd
	t          *testing.T
	grpc, http string
	exited     chan struct{}
}

// startServer starts a server whose standard output and error are out, and waits until it is ready.
// If terminal is set, out becomes its controlling terminal.
func startServer(t *testing.T, out *os.File, terminal bool, args ...string) *serverProcess {
	s := &serverProcess{t: t, grpc: freeport.Address(t), http: freeport.Address(t), exited: make(chan struct{})}
	s.Cmd = exec.Command(executable, append([]string{
		"serve", "--name", "s1", "--data-dir", t.TempDir(), "--timing", "local", "--raft-addr", "127.0.0.1:0", "--grpc-addr", s.grpc, "--http-addr", s.http,
	}, args...)...)
	s.Stdout, s.Stderr = out, out
	s.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: terminal, Ctty: 1}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = s.Wait()
		close(s.exited)
	}()
	t.Cleanup(func() {
		_ = s.Process.Kill()
		<-s.exited
	})
	s.await("readiness", s.ready)
	return s
}

func (s *serverProcess) get(path string) string {
	resp, err := (&http.Client{Timeout: scriptTimeout}).Get("http://" + s.http + path)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func (s *serverProcess) ready() bool { return strings.Contains(s.get("/readyz"), "check passed") }

func (s *serverProcess) await(what string, done func() bool) {
	s.t.Helper()
	for deadline := time.After(scriptTimeout); !done(); {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-s.exited:
			s.t.Fatalf("waiting for %s: the server ended with %v", what, s.ProcessState)
		case <-deadline:
			s.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (s *serverProcess) wantCleanExit() {
	s.t.Helper()
	select {
	case <-s.exited:
		if !s.ProcessState.Success() {
			s.t.Errorf("the server ended with %v, want status 0", s.ProcessState)
		}
	case <-time.After(scriptTimeout):
		s.t.Error("the server does not exit")
	}
}

func TestServe_LogReaderFails(t *testing.T) {
	for _, fault := range []string{"stalls", "exits"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = r.Close(), w.Close() }()
			_ = w.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
			if _, err := w.Write(make([]byte, 2<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("fill the pipe: %v, want ErrDeadlineExceeded", err)
			}
			if fault == "exits" {
				_ = r.Close()
			}
			s := startServer(t, w, false)
			if out, err := exec.Command(executable, "kind", "set", "cart", "--strategy", "least-loaded", "--server", s.grpc).CombinedOutput(); err != nil {
				t.Errorf("an audited call: %v: %s", err, out)
			}
			if fault == "exits" {
				s.await("a dropped audit line", func() bool {
					return strings.Contains(s.get("/metrics"), `berth_log_lines_dropped_total{log="audit"} 1`)
				})
			}
			_ = s.Process.Signal(syscall.SIGTERM)
			s.wantCleanExit()
		})
	}
}

func TestServe_HangupReloadsLogLevel(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "berth.yaml")
	log, err := os.Create(config + ".log")
	if err := errors.Join(err, os.WriteFile(config, []byte("log-level: error"), 0o600)); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	s := startServer(t, log, false, "--config", config)
	for _, step := range []struct{ file, want string }{
		{"log-level: debug", "log_level=debug"},
		{"log-level: loud", `invalid --log-level \"loud\"`},
		{"log-level: [", "must be YAML"},
		{"", "log_level=info"},
	} {
		if err := errors.Join(os.WriteFile(config, []byte(step.file), 0o600), s.Process.Signal(syscall.SIGHUP)); err != nil {
			t.Fatal(err)
		}
		s.await(step.want, func() bool {
			text, _ := os.ReadFile(log.Name())
			return strings.Contains(string(text), step.want)
		})
	}
	s.await("readiness", s.ready)
}

func TestServe_StopsWithItsTerminal(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("under nohup, a server outlives its terminal")
	}
	t.Parallel()
	keyboard, terminal := openTerminal(t)
	s := startServer(t, terminal, true)
	_ = s.Process.Signal(syscall.SIGHUP)
	for screen := bufio.NewScanner(keyboard); !strings.Contains(screen.Text(), "handled SIGHUP"); {
		if !screen.Scan() || strings.Contains(screen.Text(), "shutting down") {
			t.Fatalf("SIGHUP with an open terminal: got %q, want a reload", screen.Text())
		}
	}
	_ = keyboard.Close()
	s.wantCleanExit()
}
