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

// The activate hook has accepted the key, so the status concerns something inside it.
func TestRejected_NotFoundStaysWithHooks(t *testing.T) {
	for _, status := range []int{404, 410} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.handle = rejectStrangers(status, 0)
			a.start().placeStrangers(1, status)
			time.Sleep(5 * time.Second)
			l.wantOwner("x0", "a1")
			l.wantCount("a1 deactivate", 0)
		})
	}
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
		a.config.Create = []string{"doc=POST /docs Id:{key}"} // so that a 404 releases its key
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

func TestRejected_SavesUseSpareTime(t *testing.T) {
	const strangers, saveTime = 30, 700 * time.Millisecond
	for leaveTimeout, saved := range map[time.Duration]int{
		0:                2, // not set
		12 * time.Second: 2, // the service's exit may need all of it
		30 * time.Second: 25,
		time.Minute:      strangers,
	} {
		t.Run(leaveTimeout.String(), func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.MaxHooks, a.exitTime = 1, 9900*time.Millisecond
				if leaveTimeout > 0 {
					a.config.LeaveTimeout, a.config.LeaveTimeoutIsSet = leaveTimeout, true
				}
				a.handle = rejectStrangers(401, saveTime)
				a.start().placeStrangers(strangers, 401)
				time.Sleep(5 * time.Second)
				begin := time.Now()
				a.stop()
				if took := time.Since(begin); took > a.config.LeaveTimeout {
					l.Errorf("the stop took %v, want at most %v", took, a.config.LeaveTimeout)
				}
				l.wantCount("a1 deactivate x", saved)
				l.wantCount("a1 SIGKILL", 0)
				_, warning, warned := strings.Cut(a.log.String(), "--leave-timeout")
				counted := strings.Contains(warning, fmt.Sprintf(" keys=%d\n", strangers-saved))
				if want := saved < strangers; warned != want || counted != want {
					l.Errorf("warned: %t, with the right count: %t; want %t", warned, counted, want)
				}
			})
		})
	}
}

// There are more keys than a stop could save, and other rejected keys compete with them. Those keep
// their second, and the service's own save begins well before docker stop would kill it.
func TestRejected_NotFoundLosesNoSave(t *testing.T) {
	for name, edit := range map[string]func(*labAgent){
		"defaults":            func(*labAgent) {},
		"short leave timeout": func(a *labAgent) { a.config.LeaveTimeout, a.config.LeaveTimeoutIsSet = 8*time.Second, true },
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.MaxHooks = 1
				edit(a)
				a.handle = func(ctx context.Context, what, key string) int {
					if what == "GET" && strings.HasPrefix(key, "denied") {
						return http.StatusUnauthorized
					}
					return rejectStrangers(404, 900*time.Millisecond)(ctx, what, key)
				}
				a.start().placeStrangers(30, 404)
				for key := range 10 {
					a.want(401, "GET", fmt.Sprint("/docs/denied", key))
				}
				time.Sleep(30 * time.Second)
				l.wantCount("a1 deactivate x", 29)

				begin := time.Now()
				a.stop()
				if took := time.Since(begin); took > 4*time.Second {
					l.Errorf("the stop took %v, want at most 4s", took)
				}
				l.wantCount("a1 deactivate x", 30)
				l.wantCount("a1 deactivate denied", 2)
			})
		})
	}
}

func TestRejected_AwaitedKeyIsSavedFirst(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks, a.config.LeaveTimeout, a.config.LeaveTimeoutIsSet = 1, 30*time.Second, true
		a.handle = rejectStrangers(401, 400*time.Millisecond)
		a.start().placeStrangers(40, 401)
		other := l.newAgent("a2").start()
		a.shutDown()
		time.Sleep(500 * time.Millisecond)
		for key := 0; key < 40; key += 8 {
			begin := time.Now()
			other.want(200, "PUT", fmt.Sprint("/docs/x", key))
			if took := time.Since(begin); took > 2*time.Second {
				l.Errorf("the request for x%d took %v, want at most 2s", key, took)
			}
		}
		a.stop()
	})
}

// The service saves one key at a time, although --max-hooks allows more.
func TestRejected_NotFoundWithSerialSaves(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks = 64
		saving := make(chan struct{}, 1)
		a.handle = func(ctx context.Context, what, key string) int {
			if what == "deactivate" {
				saving <- struct{}{}
				defer func() { <-saving }()
			}
			return rejectStrangers(404, 200*time.Millisecond)(ctx, what, key)
		}
		a.start().placeStrangers(40, 404)
		time.Sleep(10 * time.Second)
		begin := time.Now()
		a.stop()
		if took := time.Since(begin); took > 4*time.Second {
			l.Errorf("the stop took %v, want at most 4s", took)
		}
		l.wantCount("a1 deactivate x", 40)
	})
}

func TestRejected_ReleaseNotFound(t *testing.T) {
	for release, loads := range map[bool]int{false: 1, true: 2} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.config.ReleaseNotFound = release
			a.handle = rejectStrangers(404, 0)
			a.start().placeStrangers(1, 404)
			time.Sleep(5 * time.Second)
			a.placeStrangers(1, 404)
			l.wantCount("a1 activate x0", loads)
		})
	}
}
