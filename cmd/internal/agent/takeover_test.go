//go:build linux

package agent

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

// Another copy takes over as soon as the last process has exited, even if the service never restarts.
func TestTakeover_AfterLastProcess(t *testing.T) {
	for _, agentExits := range []bool{false, true} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.config.Hooks = "" // with hooks, Member.Close itself waits for the processes
			a.killTime = time.Second
			other := l.startPair(a)
			a.failsToStart.Store(true)
			begin := time.Now()
			a.process.Load().crash()
			time.Sleep(time.Millisecond)
			if agentExits {
				a.shutDown()
			}
			other.want(200, "GET", "/docs/1")
			if took := time.Since(begin); took > 3*time.Second {
				l.Errorf("the key was served after %v, want less than a lease", took)
			}
			l.wantOrder("a1 exit", "a2 activate 1")
		})
	}
}

func TestTakeover_RunDirNeedsPID1(t *testing.T) {
	c := validConfig()
	c.RunDir = t.TempDir()
	if _, err := New(c, slog.Default()); err == nil || !strings.Contains(err.Error(), "must be PID 1") {
		t.Errorf("got %v, want an error about PID 1", err)
	}
}
