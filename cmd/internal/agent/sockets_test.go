//go:build linux

package agent

import (
	"strings"
	"testing"
)

func (a *labAgent) wantRefusal(advice string) {
	a.lab.Helper()
	if err := a.wait(); err == nil || strings.Count(err.Error(), advice) != 1 {
		a.lab.Errorf("got %v, want an error that says %q once", err, advice)
	}
}

func TestSockets_RefusedBeforeJoining(t *testing.T) {
	for advice, spoil := range map[string]func(*labAgent){
		"only at 127.0.0.1:3000": func(a *labAgent) { a.exposed = "0.0.0.0:3000" },
		"run one worker":         func(a *labAgent) { a.workers.Store(2) },
	} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			spoil(a)
			a.launch()
			a.wantRefusal(advice)
			l.wantCount("a1 exec", 1)
			if strings.Contains(a.log.String(), "joined") {
				l.Errorf("%s: the agent has joined", advice)
			}
		})
	}
}

func TestSockets_LateWorkerEndsAgentAfterSave(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1").start()
		a.want(200, "GET", "/docs/1")
		a.workers.Store(2)
		a.wantRefusal("run one worker")
		l.wantOrder("a1 deactivate 1", "a1 SIGTERM")
		l.wantCount("a1 exec", 1)
	})
}

// The service's files may have changed since its first start.
func TestSockets_CheckedAfterRestart(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1").start()
		a.workers.Store(2)
		a.process.Load().crash()
		a.wantRefusal("run one worker")
		l.wantCount("a1 exec", 2)
	})
}
