//go:build linux

package agent

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// startPair starts an agent, makes it the owner of doc/1, and returns a second agent.
func (l *lab) startPair(owner *labAgent) (other *labAgent) {
	l.Helper()
	owner.start().want(200, "PUT", "/docs/1")
	return l.newAgent("a2").start()
}

func (l *lab) move(key string, to *labAgent) {
	l.Helper()
	move := lookupclient.MoveRequest{Identity: placement.Identity{Kind: "doc", Key: key}, To: to.config.Member.Name}
	l.await("the move of "+key, func() bool {
		_, err := l.cluster.Client().Move(l.Context(), move)
		return err == nil
	})
}

func (a *labAgent) wantError(text string) {
	a.lab.Helper()
	if err := a.wait(); err == nil || !strings.Contains(err.Error(), text) {
		a.lab.Errorf("%s: got %v, want an error with %q", a.name, err, text)
	}
}

func TestRun_LostLease(t *testing.T) {
	for name, test := range map[string]struct {
		hooks    string
		linger   time.Duration
		shutDown bool
	}{
		"serving":               {hooks: "/berth"},
		"serving without hooks": {},
		"lingering":             {linger: time.Hour, shutDown: true},
		"exiting":               {shutDown: true},
		"saving":                {hooks: "/berth", shutDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.Hooks, a.config.Member.Linger = test.hooks, test.linger
				a.handle, a.exitTime = delay("deactivate", 9*time.Second), 9*time.Second
				other := l.startPair(a)
				l.cluster.Cut("a1", "s1")
				if test.shutDown {
					a.shutDown()
				}
				time.Sleep(7 * time.Second)
				other.want(200, "PUT", "/docs/1")
				l.wantOrder("a1 SIGKILL", "a1 exit", "a2 activate 1")
				l.wantCount("a1 deactivate", 0)
				l.cluster.Heal()
				if test.shutDown {
					a.wantError("lease")
				} else {
					a.awaitRestart(service.ReasonLeaseLost)
				}
			})
		})
	}
}

// After a crash, the key is free before the lease expires, but not while a process survives.
func TestRun_Exit(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.killTime = "", 2*time.Second
		a.start().want(200, "PUT", "/docs/1")
		begin := time.Now()
		a.process.Load().crash()
		time.Sleep(time.Millisecond)
		a.want(200, "POST", "/docs/1")
		if took := time.Since(begin); took > 4*time.Second {
			l.Errorf("the key was free after %v, want less than a lease", took)
		}
		l.wantOrder("a1 exit", "a1 POST 1")
		a.awaitRestart(service.ReasonExited)
	})
}

func TestRun_FailedHook(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.handle, a.killTime = respond("deactivate 1", 500), time.Second
		l.move("1", l.startPair(a))
		l.wantOrder("a1 SIGKILL", "a1 exit", "a2 activate 1")
		a.awaitRestart(service.ReasonHook)
	})
}

func TestRun_Leave(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.handle = delay("POST", 3*time.Second)
		other := l.startPair(a)
		var requests sync.WaitGroup
		requests.Go(func() { other.want(200, "POST", "/docs/1") })
		time.Sleep(time.Second)
		a.stop()
		requests.Wait()
		other.want(200, "PUT", "/docs/1")
		l.wantOrder("a1 activate 1", "a1 POST 1", "a1 deactivate 1", "a1 SIGTERM", "a2 PUT 1")
		l.wantCount("a1 SIGKILL", 0)
	})
}

func TestRun_LeaveTimeout(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.LeaveTimeout, a.config.LeaveTimeoutIsSet = time.Second, true
		a.handle = delay("deactivate", 5*time.Second)
		a.config.MaxHooks = 1
		a.start().placeKeys(3) // the time suffices for one --stop-timeout
		a.shutDown()
		a.wantError("--leave-timeout 1s has passed")
		l.wantCount("a1 SIGKILL", 1)
	})
}

func TestRun_ShutdownBeforeJoin(t *testing.T) {
	runLab(t, func(l *lab) {
		l.cluster.Kill("s1")
		a := l.newAgent("a1")
		a.exitTime = time.Hour
		a.launch()
		time.Sleep(time.Second)
		a.stop()
		l.wantOrder("a1 SIGTERM", "a1 SIGKILL", "a1 exit")
	})
}

func TestRun_FirstStartFails(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.failsToStart.Store(true)
		a.launch()
		a.wantError("exited with status 1 before it was ready")
		l.wantCount("a1 exec", 1)
	})
}

func TestRun_OnlyTheOwnerServes(t *testing.T) {
	runLab(t, func(l *lab) {
		other := l.startPair(l.newAgent("a1"))
		if got, want := other.want(200, "GET", "/docs/1"), "a1[doc/1]"; got != want {
			l.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestRun_ClientCannotPoseAsAgent(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Pass = []string{"/"}
		a.start().want(404, "POST", "/berth/deactivate")
		if got, want := a.want(200, "GET", "/lobby", headerIdentity, "doc/1"), "a1[]"; got != want {
			l.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestRun_HookRefusesKey(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Member.Capacity = 1
		a.handle = respond("activate missing", 404)
		a.start()
		for range 10 { // enough failures would block the key
			a.want(404, "GET", "/docs/missing")
		}
		a.want(200, "GET", "/docs/1")
		l.wantCount("a1 deactivate", 0)
	})
}

// An incarnation that the cluster ends during a stop must not save any more.
func TestRun_ExpiredDuringStop(t *testing.T) {
	for _, hooks := range []string{"", "/berth"} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.config.Hooks = hooks
			a.handle, a.exitTime = delay("deactivate", 9*time.Second), 9*time.Second
			other := l.startPair(a)
			a.shutDown()
			time.Sleep(500 * time.Millisecond)
			l.cluster.ExpireMember("a1")
			other.want(200, "PUT", "/docs/1")
			l.wantOrder("a1 SIGKILL", "a2 activate 1")
		})
	}
}

// A Socket.IO client first sends its old session to the new owner, which rejects it.
func TestRun_RejectionDoesNotUndoMove(t *testing.T) {
	runLab(t, func(l *lab) {
		a1, a2 := l.newScriptedAgent("a1"), l.newScriptedAgent("a2")
		a1.config.Member.Capacity, a2.config.Member.Capacity = 1, 1
		a1.start().want(200, "GET", "/docs/moved")
		l.move("moved", a2.start())
		a1.want(400, "GET", "/docs/moved?status=400")
		a1.want(400, "GET", "/docs/new?status=400")
		l.wantOwner("moved", "a2")
		l.wantOwner("new", "")
	})
}

func TestRun_FullListenBacklog(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.HealthInterval = time.Hour
		a.start().want(200, "GET", "/docs/1")
		fillBacklog := func(d time.Duration) {
			time.Sleep(2 * time.Second) // idle connections close
			a.backlogFull.Store(true)
			time.AfterFunc(d, func() { a.backlogFull.Store(false) })
		}
		for _, method := range []string{"GET", "POST"} {
			fillBacklog(a.config.ResponseTimeout / 2)
			a.want(200, method, "/docs/1")
		}
		fillBacklog(2 * a.config.ResponseTimeout)
		a.want(504, "POST", "/docs/1")
		l.wantCount("a1 POST", 1)

		fillBacklog(a.config.HookTimeout / 2)
		a.stop()
		l.wantCount("a1 deactivate 1", 1)
	})
}
