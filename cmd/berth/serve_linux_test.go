package main

import (
	"bufio"
	"errors"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// startServer starts a server whose standard output and error are out, in its own session, and waits
// until it is ready. If terminal is set, out becomes its controlling terminal.
func startServer(l *proctest.Lab, out *os.File, terminal bool) *proctest.Server {
	s := l.NewServers(1, "--timing=local")[0]
	s.Cmd.Stdout, s.Cmd.Stderr = out, out
	s.Cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: terminal, Ctty: 1, Pdeathsig: syscall.SIGKILL}
	s.Start()
	s.AwaitReady()
	return s
}

func wantCleanExit(t *testing.T, s *proctest.Server) {
	t.Helper()
	if s.Status() != 0 {
		t.Errorf("the server ended with %v, want status 0", s.Cmd.ProcessState)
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
			l := proctest.New(t)
			s := startServer(l, w, false)
			l.Run("kind", "set", "cart", "--strategy", "least-loaded") // an audited call
			if fault == "exits" {
				proctest.Await(t, "a dropped audit line", func() bool {
					return s.Metric(`berth_log_lines_dropped_total{log="audit"}`) == 1
				})
			}
			s.Signal(syscall.SIGTERM)
			wantCleanExit(t, s)
		})
	}
}

func TestServe_HangupReloadsLogLevel(t *testing.T) {
	t.Parallel()
	l := proctest.New(t)
	config := l.Path("berth.yaml")
	l.Must(os.WriteFile(config, []byte("log-level: error"), 0o600))
	s := l.StartServers(1, "--timing=local", "--config", config)[0]
	s.AwaitReady()
	for _, step := range []struct{ file, want string }{
		{"log-level: debug", "log_level=debug"},
		{"log-level: loud", `invalid --log-level \"loud\"`},
		{"log-level: [", "must be YAML"},
		{"", "log_level=info"},
	} {
		l.Must(os.WriteFile(config, []byte(step.file), 0o600))
		s.Signal(syscall.SIGHUP)
		s.AwaitOutput(step.want)
	}
	s.AwaitReady()
}

func TestServe_StopsWithItsTerminal(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("under nohup, a server outlives its terminal")
	}
	t.Parallel()
	keyboard, terminal := openTerminal(t)
	s := startServer(proctest.New(t), terminal, true)
	s.Signal(syscall.SIGHUP)
	for screen := bufio.NewScanner(keyboard); !strings.Contains(screen.Text(), "handled SIGHUP"); {
		if !screen.Scan() || strings.Contains(screen.Text(), "shutting down") {
			t.Fatalf("SIGHUP with an open terminal: got %q, want a reload", screen.Text())
		}
	}
	_ = keyboard.Close()
	wantCleanExit(t, s)
}

func TestServe_AllowedHosts(t *testing.T) {
	t.Parallel()
	l := proctest.New(t)
	s := l.StartServers(1, "--timing=local", "--allowed-hosts=berth.example")[0]
	s.AwaitReady()
	for host, want := range map[string]int{"berth.example": http.StatusOK, "other.example": http.StatusForbidden} {
		req, err := http.NewRequest("GET", "http://"+s.Admin+"/v1/members", nil)
		l.Must(err)
		req.Host = host
		resp, err := http.DefaultClient.Do(req)
		l.Must(err)
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("host %s: got status %d, want %d", host, resp.StatusCode, want)
		}
	}
}
