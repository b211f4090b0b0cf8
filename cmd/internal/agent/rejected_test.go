//go:build linux

package agent

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/placement"
)

// This file tests that a key which has only had rejections costs other keys nothing.

// rejectStrangers returns a value for labAgent.handle. Keys that start with "x" get the status, and
// each deactivate hook takes saveTime.
func rejectStrangers(status int, saveTime time.Duration) func(context.Context, string, string) int {
	return func(ctx context.Context, what, key string) int {
		if what == "deactivate" {
			ctxtime.Wait(ctx, saveTime)
		}
		if what == "GET" && strings.HasPrefix(key, "x") {
			return status
		}
		return http.StatusOK
	}
}

func (a *labAgent) placeStrangers(n, status int) {
	for key := range n {
		a.want(status, "GET", fmt.Sprint("/docs/x", key))
	}
}

func TestRejected_NotFoundIsReleasedAtOnce(t *testing.T) {
	runLab(t, func(l *lab) {
		a, other := l.newScriptedAgent("a1").start(), l.newScriptedAgent("a2")
		for _, step := range []struct {
			method, key string
			status      int
			owner       placement.MemberID
		}{
			{"GET", "free", 404, ""},
			{"GET", "gone", 410, ""},
			{"OPTIONS", "browser", 204, "a1"},
			{"GET", "browser", 404, ""},
			{"GET", "denied", 401, "a1"},
			{"GET", "denied", 404, "a1"},
			{"GET", "real", 200, "a1"},
			{"GET", "real", 404, "a1"},
		} {
			a.want(step.status, step.method, fmt.Sprintf("/docs/%s?status=%d", step.key, step.status))
			l.wantOwner(step.key, step.owner)
		}
		other.start().want(200, "POST", "/docs?id=free")
	})
}

func TestRejected_TakeNoRoomAtGateway(t *testing.T) {
	runLab(t, func(l *lab) {
		const capacity = 40
		a, gateway := l.newAgent("a1"), l.newAgent("gateway")
		a.config.Member.Capacity = capacity
		a.handle = rejectStrangers(401, 20*time.Millisecond)
		gateway.config.Command, gateway.config.Upstream, gateway.config.Hooks = nil, "", ""
		a.start().placeStrangers(capacity, 401)
		gateway.start()
		time.Sleep(5 * time.Second)
		var burst sync.WaitGroup
		for key := range capacity {
			burst.Go(func() { gateway.want(200, "PUT", fmt.Sprint("/docs/", key)) })
		}
		burst.Wait()
	})
}

func TestRejected_TakeNoTimeInStop(t *testing.T) {
	for name, edit := range map[string]func(*labAgent){
		"hooks":             func(a *labAgent) { a.config.MaxHooks = 1 },
		"hooks and linger":  func(a *labAgent) { a.config.MaxHooks, a.config.Member.Linger = 1, time.Hour },
		"leave rate":        func(a *labAgent) { a.config.Hooks, a.config.Member.LeaveRate = "", 2 },
		"linger":            func(a *labAgent) { a.config.Hooks, a.config.Member.Linger = "", time.Hour },
		"a hook that fails": func(a *labAgent) { a.config.MaxHooks, a.config.StopTimeout = 1, time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				edit(a)
				fails := name == "a hook that fails"
				a.handle = func(ctx context.Context, what, key string) int {
					if fails && what == "deactivate" && key[0] == 'x' {
						return http.StatusInternalServerError
					}
					return rejectStrangers(401, 300*time.Millisecond)(ctx, what, key)
				}
				a.start().placeStrangers(30, 401)
				realKeys := 3
				if a.config.Member.Linger > 0 {
					realKeys = 0
				}
				a.placeKeys(realKeys)
				time.Sleep(time.Second)
				begin := time.Now()
				a.stop()
				if took := time.Since(begin); took > 3*time.Second {
					l.Errorf("the stop took %v, want at most 3s", took)
				}
				l.wantCount("a1 SIGTERM", 1)
				l.wantOwner("x29", "")
				if a.config.Hooks == "" {
					return
				}
				saved := 0
				for _, event := range l.history() {
					if key, ok := strings.CutPrefix(event, "a1 deactivate "); ok {
						if saved++; (key[0] == 'x') != (saved > realKeys) {
							l.Errorf("save %d is of %s, want the %d other keys first", saved, key, realKeys)
						}
					}
				}
				if saved < realKeys || (saved == realKeys && !fails) {
					l.Errorf("got %d saves, want those of %d keys and some rejected ones", saved, realKeys)
				}
			})
		})
	}
}

// A2: the service has a copy of a key whose hook was skipped, until it exits.
func TestRejected_UnsavedKeyWaitsForExit(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks, a.exitTime = 1, 3*time.Second
		a.handle = rejectStrangers(401, 2*time.Second)
		a.start().placeStrangers(2, 401)
		other := l.newAgent("a2").start()
		a.shutDown()
		l.awaitEvent("a1 SIGTERM")
		l.wantCount("a1 deactivate", 1)
		unsaved := fmt.Sprint("x", l.count("a1 deactivate x0"))
		other.want(200, "PUT", "/docs/"+unsaved)
		l.wantOrder("a1 exit", "a2 activate "+unsaved)
		a.stop()
	})
}

func TestRejected_TakeNoTurnOfHookInMove(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks = 1
		a.handle = rejectStrangers(404, time.Second)
		a.start().placeKeys(1)
		a.placeStrangers(20, 404)
		other := l.newAgent("a2").start()
		begin := time.Now()
		l.move("0", other)
		if took := time.Since(begin); took > 3*time.Second {
			l.Errorf("the move took %v, want at most 3s", took)
		}
		time.Sleep(20 * time.Second)
		l.wantCount("a1 deactivate x", 20)
	})
}
