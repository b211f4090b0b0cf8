//go:build linux

package agent

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file tests the rule in the package's documentation: the agent kills no service that makes
// progress, and a graceful stop loses no save and fails no request.

// oneWorker returns a value for labAgent.handle that handles one request at a time, health checks
// included. It takes the given time for each type of request.
func oneWorker(times map[string]time.Duration) func(context.Context, string, string) int {
	turn := make(chan struct{}, 1)
	return func(ctx context.Context, what, _ string) int {
		turn <- struct{}{}
		ctxtime.Wait(ctx, times[what])
		<-turn
		return http.StatusOK
	}
}

// failUntil returns a value for labAgent.handle that fails one type of request for some time.
func failUntil(failing string, end time.Time) func(context.Context, string, string) int {
	return func(_ context.Context, what, _ string) int {
		if what == failing && time.Now().Before(end) {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	}
}

func (a *labAgent) placeKeys(n int) {
	for key := range n {
		a.want(200, "PUT", fmt.Sprint("/docs/", key))
	}
}

// load sends two requests a second for the given number of keys, all of which must succeed. The
// function that it returns ends the load, and returns the longest wait.
func (a *labAgent) load(keys int) (end func() time.Duration) {
	ctx, cancel := context.WithCancel(a.lab.Context())
	var requests sync.WaitGroup
	var mu sync.Mutex
	var longest time.Duration
	requests.Go(func() {
		for n := 0; ctxtime.Wait(ctx, 500*time.Millisecond); n++ {
			requests.Go(func() {
				begin := time.Now()
				a.want(200, "PATCH", fmt.Sprint("/docs/", n%keys))
				mu.Lock()
				defer mu.Unlock()
				longest = max(longest, time.Since(begin))
			})
		}
	})
	return func() time.Duration {
		cancel()
		requests.Wait()
		return longest
	}
}

func TestProgress_BusyServiceLives(t *testing.T) {
	for name, requests := range map[string]int{"a burst": 25, "one long request": 1} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.IdleTimeout = time.Second // a save waits behind the requests
				a.handle = oneWorker(map[string]time.Duration{"POST": 25 * time.Second / time.Duration(requests)})
				a.start().placeKeys(2)
				var burst sync.WaitGroup
				for range requests {
					burst.Go(func() { a.want(200, "POST", "/docs/1") })
				}
				burst.Wait()
				time.Sleep(5 * time.Second)
				l.wantCount("a1 SIG", 0)
				l.wantCount("a1 deactivate", 2)
			})
		})
	}
}

func TestProgress_HungServiceIsKilled(t *testing.T) {
	for limit, hasRequests := range map[time.Duration]bool{9 * time.Second: false, 35 * time.Second: true} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			var hung atomic.Bool
			a.handle = func(ctx context.Context, _, _ string) int {
				if hung.Load() {
					<-ctx.Done()
				}
				return http.StatusOK
			}
			a.start().placeKeys(1)
			time.Sleep(100 * time.Millisecond) // for the start hook
			hung.Store(true)
			for range limit / time.Second {
				if hasRequests {
					go l.request("POST", "http://a1:8080/docs/0")
				}
				time.Sleep(time.Second)
			}
			l.wantCount("a1 SIGKILL", 1)
			hung.Store(false)
			a.awaitRestart(service.ReasonUnhealthy)
		})
	}
}

func TestProgress_StopSavesAllKeys(t *testing.T) {
	const keys = 20
	for name, prepare := range map[string]func(*labAgent){
		"saves take turns": func(a *labAgent) {
			a.handle = oneWorker(map[string]time.Duration{"deactivate": 1200 * time.Millisecond})
		},
		"the database is down": func(a *labAgent) { a.handle = failUntil("deactivate", time.Now().Add(8*time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				prepare(a)
				a.start().placeKeys(keys)
				defer l.newAgent("a2").start().load(keys)()
				a.stop()
				l.wantCount("a1 deactivate", keys)
				l.wantCount("a1 SIGKILL", 0)
			})
		})
	}
}

func TestProgress_SaveOnSIGTERM(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.exitTime = "", 9*time.Second
		a.handle = delay("POST", 9*time.Second)
		other := l.startPair(a)
		go other.want(200, "POST", "/docs/1")
		end := other.load(2)
		time.Sleep(time.Second)
		a.stop()
		end()
		l.wantOrder("a1 POST 1", "a1 SIGTERM", "a1 exit", "a2 activate 1")
		l.wantCount("a1 SIGKILL", 0)
	})
}

func TestProgress_FailedSaveSparesOtherKeys(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks = 1 // the stuck key takes the only slot
		a.handle = respond("deactivate 1", 500)
		a.start().placeKeys(5)
		l.move("1", l.newAgent("a2").start())
		l.wantCount("a1 deactivate", 4)
		l.wantOrder("a1 deactivate 4", "a1 SIGKILL", "a2 activate 1")
	})
}

func TestProgress_UnhealthyServiceSaves(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Health = "/"
		a.handle = func(_ context.Context, what, _ string) int {
			if what == "health" && l.count("a1 PUT") == l.count("a1 exec") {
				return http.StatusServiceUnavailable
			}
			return http.StatusOK
		}
		a.start().placeKeys(1)
		a.awaitRestart(service.ReasonUnhealthy)
		l.wantOrder("a1 deactivate 0", "a1 SIGTERM")
	})
}

func TestProgress_FailedRestartIsRetried(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1").start()
		a.failsToStart.Store(true)
		a.process.Load().crash()
		l.await("four starts", func() bool { return l.count("a1 exec") >= 4 })
		a.failsToStart.Store(false)
		a.awaitRestart(service.ReasonExited)
	})
}

func TestProgress_PortOutlivesReadiness(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.ShutdownDelay = 5 * time.Second
		l.startPair(a)
		a.shutDown()
		end := a.load(2)
		time.Sleep(4 * time.Second)
		end()
		if a.isReady() {
			l.Error("the agent is ready during its shutdown")
		}
		a.stop()
	})
}

func TestProgress_LongPoll(t *testing.T) {
	const ownKey, otherKey = "1", "0"
	for name, test := range map[string]struct {
		entry, hooks         string
		requested            string // the key of another request during the stop
		off, alone, wantMove bool
	}{
		"at the owner":         {entry: "a1", hooks: "/berth", requested: ownKey, wantMove: true},
		"forwarded":            {entry: "a2", requested: ownKey, wantMove: true},
		"locks out a held key": {entry: "a2", requested: otherKey, wantMove: true},
		"locks out no request": {entry: "a2", hooks: "/berth", requested: otherKey},
		"turned off":           {entry: "a2", requested: ownKey, off: true},
		"no next owner":        {entry: "a1", requested: ownKey, alone: true},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.Hooks, a.handle = test.hooks, delay("GET", 9*time.Second)
				if !test.off {
					a.config.RepeatGetAfter = time.Second
				}
				a.start().placeKeys(2)
				if !test.alone {
					l.newAgent("a2").start()
				}
				url, want := "http://"+test.entry+":8080/docs/", "a1[doc/1]"
				if test.wantMove {
					want = "a2[doc/1]"
				}
				var polling sync.WaitGroup
				defer polling.Wait()
				polling.Go(func() {
					if status, got := l.request("GET", url+ownKey); got != want {
						l.Errorf("poll: got %d %q, want %q", status, got, want)
					}
				})
				time.AfterFunc(time.Second, a.shutDown)
				time.Sleep(1500 * time.Millisecond)
				begin := time.Now()
				status, _ := l.request("PUT", url+test.requested)
				if took := time.Since(begin); test.wantMove && (status != 200 || took > 3*time.Second) {
					l.Errorf("other request: got %d after %v, want 200 within 3s", status, took)
				}
			})
		})
	}
}

// The write's key becomes held only after the write has arrived, and no later request shows that it waits.
func TestProgress_LongPollsOfAQuietService(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.config.RepeatGetAfter = "", time.Second
		a.handle = delay("GET", 25*time.Second)
		a.start().placeKeys(2)
		l.newAgent("a2").start()
		var polling sync.WaitGroup
		defer polling.Wait()
		for _, key := range []string{"0", "1"} {
			polling.Go(func() { l.request("GET", "http://a1:8080/docs/"+key) })
		}
		time.AfterFunc(time.Second, a.shutDown)
		time.Sleep(1700 * time.Millisecond)
		begin := time.Now()
		status, _ := l.request("PUT", "http://a1:8080/docs/1")
		if took := time.Since(begin); status != 200 || took > 4*time.Second {
			l.Errorf("got %d after %v, want 200 within 4s", status, took)
		}
	})
}

func TestProgress_MaxHooks(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks = 2
		a.handle = delay("deactivate", time.Second)
		a.start().placeKeys(6)
		a.shutDown()
		time.Sleep(1500 * time.Millisecond)
		l.wantCount("a1 deactivate", 2)
		a.stop()
		l.wantCount("a1 deactivate", 6)
	})
}

// The keys wait for the service's exit even beyond the leave timeout, but not with a leave rate.
func TestProgress_SlowExitIsNotKilled(t *testing.T) {
	for rate, timeout := range map[uint32]time.Duration{0: 5 * time.Second, 10: time.Minute} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.config.Hooks, a.exitTime = "", 9800*time.Millisecond
			a.config.Member.LeaveRate, a.config.LeaveTimeout = rate, timeout
			a.config.LeaveTimeoutIsSet = true
			defer l.startPair(a).load(2)()
			a.stop()
			time.Sleep(2 * time.Second)
			if rate == 0 {
				l.wantOrder("a1 exit", "a2 activate 1")
			} else {
				l.wantOrder("a2 activate 1", "a1 exit")
			}
			l.wantCount("a1 SIGKILL", 0)
		})
	}
}

func TestProgress_RescueSavesKeyWithHangingRequest(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.MaxHooks = 1
		a.handle = func(ctx context.Context, what, key string) int {
			delay("POST", time.Hour)(ctx, what, key)
			return respond("deactivate 1", 500)(ctx, what, key)
		}
		a.start().placeKeys(2)
		go l.request("POST", "http://a1:8080/docs/0")
		l.move("1", l.newAgent("a2").start())
		l.wantOrder("a1 deactivate 0", "a1 SIGKILL")
	})
}

func TestProgress_StartHookWaitsBehindRequests(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.handle = delay("start", 15*time.Second)
		defer a.start().load(1)()
		time.Sleep(20 * time.Second)
		l.wantCount("a1 deactivate", 0)
		l.wantCount("a1 start", 1)
	})
}

// A service with one thread responds to no health check during a request.
func TestProgress_TransferBlocksHealthChecks(t *testing.T) {
	for name, test := range map[string]struct {
		upload, pause time.Duration
		wantKills     int
	}{
		"a long upload":           {upload: time.Minute},
		"a pause in the response": {pause: 20 * time.Second},
		"a hang in the response":  {pause: time.Minute, wantKills: 1},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.Hooks = ""
				var busy atomic.Bool
				a.handle = func(context.Context, string, string) int {
					if busy.Load() {
						time.Sleep(2 * a.config.HealthInterval)
					}
					return http.StatusOK
				}
				a.serve = func(w http.ResponseWriter, req *http.Request) {
					busy.Store(true)
					defer busy.Store(false)
					_, _ = io.Copy(io.Discard, req.Body)
					_ = http.NewResponseController(w).Flush()
					ctxtime.Wait(req.Context(), test.pause)
				}
				conn, err := l.dialFrom("user")(l.Context(), "", a.start().config.Listen)
				if err != nil {
					l.Fatal(err)
				}
				defer func() { _ = conn.Close() }()
				go func() { _, _ = io.Copy(io.Discard, conn) }()
				size := int(test.upload / time.Second)
				_, _ = fmt.Fprintf(conn, "PUT /docs/1 HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", size)
				for range size {
					time.Sleep(time.Second)
					_, _ = io.WriteString(conn, "x")
				}
				time.Sleep(test.pause)
				l.wantCount("a1 SIGKILL", test.wantKills)
			})
		})
	}
}

func TestProgress_StopWaitsForNewKeys(t *testing.T) {
	for path, linger := range map[string]time.Duration{"/docs?wait=20s": time.Minute, "/docs/old?wait=3s": 0} {
		runLab(t, func(l *lab) {
			a := l.newScriptedAgent("a1")
			a.config.Create = []string{"doc=POST /{path...} Id:{key}"}
			a.config.Member.Linger = linger
			l.startPair(a)
			a.want(200, "POST", "/docs?id=old")
			time.AfterFunc(time.Second, a.shutDown)
			a.want(200, "POST", path+"&id=new")
		})
	}
}

func TestProgress_LongSaveOnSIGTERM(t *testing.T) {
	for exitTime, kills := range map[time.Duration]int{25 * time.Second: 0, time.Hour: 1} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.config.Hooks, a.exitTime = "", exitTime
			end := l.startPair(a).load(2)
			a.stop()
			end()
			l.wantOrder("a1 SIGTERM", "a1 exit", "a2 activate 1")
			l.wantCount("a1 SIGKILL", kills)
		})
	}
}

// An always-on key never finishes, so it must neither move before the save nor prolong the linger.
func TestProgress_LingerSavesAlwaysOnKey(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.exitTime = "", 3*time.Second
		a.config.Member.Linger = time.Hour
		a.start()
		id := placement.Identity{Kind: "doc", Key: "1"}
		if _, _, err := l.cluster.Client().PlaceWith(l.Context(), id, lookupclient.PlaceOptions{Keep: true}); err != nil {
			l.Fatal(err)
		}
		other := l.newAgent("a2").start()
		begin := time.Now()
		a.stop()
		if took := time.Since(begin); took > time.Minute {
			l.Errorf("the shutdown took %v, want less than a minute", took)
		}
		other.want(200, "PUT", "/docs/1")
		l.wantOrder("a1 SIGTERM", "a1 exit", "a2 activate 1")
	})
}
