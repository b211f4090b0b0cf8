//go:build linux

package agent

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

func TestStop_RequestsOutlastDefaultStopTimeout(t *testing.T) {
	for _, path := range []string{"/docs/1?", "/docs/forwarded?", "/lobby?", "/docs?id=new&"} {
		for _, hooks := range []string{"", "/berth"} {
			runLab(t, func(l *lab) {
				a := l.newScriptedAgent("a1")
				a.config.Hooks = hooks
				a.start().want(200, "PUT", "/docs/1")
				l.newScriptedAgent("a2").start().want(200, "POST", "/docs?id=forwarded")
				time.AfterFunc(time.Second, a.shutDown)
				a.want(200, "POST", path+"wait=19s")
				a.stop()
			})
		}
	}
}

func TestStop_EndlessRequestsLeaveTimeToSave(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1")
		a.exitTime = 6 * time.Second
		end := l.startPair(a).load(2)
		go l.request("POST", "http://a1:8080/lobby?wait=1m")
		go l.request("POST", "http://a1:8080/docs/1?wait=1m")
		time.Sleep(time.Second)
		a.stop()
		end()
		l.wantOrder("a1 SIGTERM", "a1 exit", "a2 activate 1")
	})
}

func TestStop_IgnoredSIGTERMIsNoError(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.exitTime = "", time.Hour
		a.start().placeKeys(1)
		a.stop()
		l.wantCount("a1 SIGKILL", 1)
		l.wantOwner("0", "")
	})
}

func TestStop_GetRunsOnce(t *testing.T) {
	for wait, status := range map[time.Duration]int{8 * time.Second: 200, 19 * time.Second: 200, 25 * time.Second: 502} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.handle = delay("GET", wait)
			other := l.startPair(a)
			end := other.load(2)
			time.AfterFunc(time.Second, a.shutDown)
			other.want(status, "GET", "/docs/1")
			a.stop()
			want := max(time.Second, wait-10*time.Second)
			if longest := end(); longest > want {
				l.Errorf("a request waited for %v, want at most %v", longest, want)
			}
			l.wantCount("a2 GET", 0)
		})
	}
}

// The service closes a connection just as a request arrives after its keep-alive timeout.
func TestShortKeepAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keepAlive = 50 * time.Millisecond
		p := newTestProxy(time.Minute, newReporter(slog.New(slog.DiscardHandler)))
		defer p.Pool.CloseIdleConnections()
		p.Pool.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				defer func() { _ = far.Close() }()
				for in := bufio.NewReader(far); ; {
					begin := time.Now()
					if _, err := http.ReadRequest(in); err != nil || time.Since(begin) >= keepAlive {
						return
					}
					_, _ = io.WriteString(far, "HTTP/1.1 204 No Content\r\n\r\n")
				}
			}()
			return near, nil
		}
		for range 2 {
			w := httptest.NewRecorder()
			p.serve(w, httptest.NewRequest("POST", "/", nil), nil, acceptResponse)
			if w.Code != http.StatusNoContent {
				t.Errorf("got status %d, want 204", w.Code)
			}
			time.Sleep(keepAlive)
		}
	})
}

// Whatever hangs, the service can save, and the agent exits within the leave timeout.
func TestStop_LeaveTimeoutBoundsAllSteps(t *testing.T) {
	for _, first := range []string{"GET /docs/1?", "POST /docs?id=new&"} {
		for _, hooks := range []string{"", "/berth"} {
			runLab(t, func(l *lab) {
				a := l.newScriptedAgent("a1")
				a.config.Hooks = hooks
				a.config.ShutdownDelay = 5 * time.Second
				a.config.ResponseTimeout, a.exitTime = time.Hour, time.Hour
				a.start().want(200, "PUT", "/docs/1")
				l.newScriptedAgent("a2").start().want(200, "POST", "/docs?id=forwarded")
				hang := func(request string) {
					method, path, _ := strings.Cut(request, " ")
					go l.request(method, "http://a1:8080"+path+"wait=2m")
				}
				hang(first)
				time.Sleep(time.Second)
				begin := time.Now()
				a.shutDown()
				time.Sleep(9 * time.Second)
				hang("POST /docs/1?")
				hang("POST /docs/forwarded?")
				hang("POST /lobby?")
				hang("GET /docs/1?")
				upload, err := l.dialFrom("user")(l.Context(), "", "a1:8080")
				if err != nil {
					l.Fatal(err)
				}
				defer func() { _ = upload.Close() }()
				_, _ = io.WriteString(upload, "PUT /docs/1?wait=2m HTTP/1.1\r\nHost: a1\r\nContent-Length: 9\r\n\r\nab")
				time.Sleep(13 * time.Second)
				l.wantCount("a1 SIGTERM", 1)
				_ = a.wait() // it kills the service
				if took := time.Since(begin); took > a.config.LeaveTimeout+100*time.Millisecond {
					l.Errorf("%s, hooks %q: the stop took %v, want at most 30s", first, hooks, took)
				}
				if hooks != "" {
					l.wantOrder("a1 deactivate 1", "a1 SIGTERM")
				}
				l.wantOwner("1", "")
			})
		}
	}
}

// The search reads /proc, which can take long on a busy machine.
func TestStop_DoesNotWaitForWorkerSearch(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.searchTime = "", 20*time.Second
		a.workers.Store(1)
		end := l.startPair(a).load(2)
		time.Sleep(workerSampleInterval)
		a.stop()
		if longest := end(); longest > 2*time.Second {
			l.Errorf("a request waited for %v, want at most 2s", longest)
		}
	})
}

// Other agents send requests until they learn of the release. A port that closes resets some of them.
func TestStop_PortOutlivesSlowRelease(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.exitTime = "", 8*time.Second
		a.config.ShutdownDelay = 5 * time.Second
		l.startPair(a)
		a.shutDown()
		l.awaitEvent("a1 exit")
		time.Sleep(3 * time.Second)
		a.want(200, "PUT", "/docs/1")
	})
}

// Without hooks, all keys stop together. That must not happen long before the last request ends.
func TestStop_ServesKeysDuringLongRequest(t *testing.T) {
	for request, want := range map[string]time.Duration{
		"/docs/0?wait=10s": time.Second, "/lobby?wait=10s": time.Second, "/docs/0?wait=1m": 11 * time.Second,
	} {
		runLab(t, func(l *lab) {
			a := l.newScriptedAgent("a1").start()
			a.placeKeys(2)
			end := l.newScriptedAgent("a2").start().load(2)
			go l.request("POST", "http://a1:8080"+request)
			time.Sleep(time.Second)
			a.stop()
			if got := end(); got > want {
				l.Errorf("%s: another request waited for %v, want at most %v", request, got, want)
			}
		})
	}
}

func TestStop_OverlappingRequestsAllFinish(t *testing.T) {
	for method, wait := range map[string]string{"GET": "9s", "POST": "17s"} {
		for _, hooks := range []string{"", "/berth"} {
			runLab(t, func(l *lab) {
				a := l.newScriptedAgent("a1")
				a.config.Hooks = hooks
				other := l.startPair(a)
				time.AfterFunc(2500*time.Millisecond, a.shutDown)
				var requests sync.WaitGroup
				for range 20 {
					requests.Go(func() { other.want(200, method, "/docs/1?wait="+wait) })
					time.Sleep(time.Second)
				}
				requests.Wait()
				a.stop()
			})
		}
	}
}

func TestStop_WithoutKeysNeedsNoCluster(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1").start()
		l.cluster.Cut("a1", "s1")
		a.shutDown()
		time.Sleep(time.Second)
		l.wantCount("a1 SIGTERM", 1)
		l.cluster.Heal()
	})
}

func TestStop_AnsweredPollDoesNotEndDrain(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1")
		scripted := a.serve
		a.serve = func(w http.ResponseWriter, req *http.Request) {
			scripted(w, req)
			_ = http.NewResponseController(w).Flush()
			time.Sleep(10 * time.Millisecond)
		}
		end := l.startPair(a).load(2)
		go l.request("POST", "http://a1:8080/docs/1?wait=10s")
		time.AfterFunc(time.Second, a.shutDown)
		time.Sleep(2 * time.Second)
		a.want(200, "GET", "/docs/1?wait=2s")
		a.stop()
		if got := end(); got > time.Second {
			l.Errorf("a request waited for %v, want at most 1s", got)
		}
	})
}

func TestStop_RescueHasTheTimeOfAllSaves(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.handle = func(ctx context.Context, what, key string) int {
			ctxtime.Wait(ctx, map[string]time.Duration{"GET0": 10 * time.Second, "POST0": 19 * time.Second, "deactivate0": 12 * time.Second}[what+key])
			return respond("deactivate 1", 500)(ctx, what, key)
		}
		a.config.StopTimeout, a.config.LeaveTimeout = 13*time.Second, 24*time.Second
		a.config.LeaveTimeoutIsSet = true
		a.start().placeKeys(2)
		go l.request("GET", "http://a1:8080/docs/0")
		go l.request("POST", "http://a1:8080/docs/0")
		time.AfterFunc(time.Second, a.shutDown)
		a.wantError("cannot deactivate")
		l.wantOrder("a1 deactivate 0", "a1 SIGKILL")
	})
}

// With few slots for hooks, keys admit requests long after the others have stopped.
func TestStop_KeyThatStopsLateFinishesItsRequest(t *testing.T) {
	for wait, status := range map[time.Duration]int{10 * time.Second: 200, time.Minute: 502} {
		runLab(t, func(l *lab) {
			a := l.newAgent("a1")
			a.config.MaxHooks = 1
			a.handle = func(ctx context.Context, what, _ string) int {
				ctxtime.Wait(ctx, map[string]time.Duration{"POST": wait, "deactivate": 2 * time.Second}[what])
				return http.StatusOK
			}
			a.start().placeKeys(9)
			l.newAgent("a2").start()
			a.shutDown()
			time.Sleep(15 * time.Second)
			var last string
			for key := range a.keys.All {
				if key.Check() == nil && key.Context().Err() == nil {
					last = key.Identity.Key
				}
			}
			a.want(status, "POST", "/docs/"+last)
			a.stop()
			l.wantCount("a2 POST", 0)
			l.wantCount("a1 deactivate", 9)
		})
	}
}

// Another agent has an unused connection if its request got a different one during the dial.
func TestStop_DoesNotWaitForUnusedConnection(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Member.Linger = time.Minute
		a.start()
		conn, err := l.dialFrom("a2")(l.Context(), "tcp", a.config.PeerListen)
		if err != nil {
			l.Fatal(err)
		}
		defer conn.Close()
		began := time.Now()
		if a.stop(); time.Since(began) > 2*time.Second {
			l.Errorf("the stop took %v, want at most 2s", time.Since(began))
		}
	})
}

func TestStop_StopTimeoutIsReservedForSave(t *testing.T) {
	for hooks, save := range map[string]string{"": "a1 SIGTERM", "/berth": "a1 deactivate 0"} {
		runLab(t, func(l *lab) {
			a := l.newScriptedAgent("a1")
			stopFlags{stop: 17 * time.Second, leave: 20 * time.Second, hooks: hooks}.apply(&a.config)
			a.start().placeKeys(1)
			go l.request("POST", "http://a1:8080/docs/0?wait=1m")
			time.Sleep(100 * time.Millisecond)
			a.shutDown()
			time.Sleep(3300 * time.Millisecond)
			l.wantCount(save, 1)
		})
	}
}

// The keys stop at once, but no hook can begin for 4.9s. The hooks then need 18s.
func TestStop_RunningRequestTakesNoTimeFromHooks(t *testing.T) {
	runLab(t, func(l *lab) {
		const keyCount = 6
		a := l.newAgent("a1")
		stopFlags{stop: 5 * time.Second, leave: 20 * time.Second, hooks: "/berth"}.apply(&a.config)
		a.config.MaxHooks = 1
		a.handle = func(ctx context.Context, what, _ string) int {
			ctxtime.Wait(ctx, map[string]time.Duration{"GET": 5 * time.Second, "deactivate": 3 * time.Second}[what])
			return http.StatusOK
		}
		a.start().placeKeys(keyCount)
		for key := range keyCount {
			go l.request("GET", fmt.Sprint("http://a1:8080/docs/", key))
		}
		time.Sleep(100 * time.Millisecond)
		a.stop()
		l.wantCount("a1 deactivate", keyCount)
		l.wantCount("a1 SIGKILL", 0)
	})
}

func TestStop_LeaveTimeoutLimitsForwarding(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1")
		stopFlags{leave: 8 * time.Second, delay: 5 * time.Second}.apply(&a.config)
		l.newScriptedAgent("a2").start().want(200, "POST", "/docs?id=forwarded")
		a.start()
		go l.request("POST", "http://a1:8080/docs/forwarded?wait=1m")
		time.Sleep(time.Second)
		begin := time.Now()
		if a.stop(); time.Since(begin) > 8100*time.Millisecond {
			l.Errorf("the stop took %v, want at most 8s", time.Since(begin))
		}
	})
}
