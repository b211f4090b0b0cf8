//go:build linux

package agent

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/placement"
)

const secondProcess = "another process or State already serves"

func TestLink_NeedsSecretAndValidFrames(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newLinkAgent("a1", new(sync.Map)).start()
		wrong := docState
		wrong.Secret = "wrong"
		a.openState("stranger", wrong, noDeadline)
		l.wantCount("stranger closed", 1)

		s := a.openState("worker", docState, noDeadline)
		s.want("upgrade the agent before the library", "future", link.Frame{})
		s.send("no frame")
		l.awaitEvent("worker closed")
	})
}

func TestLink_SecondProcess(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newLinkAgent("a1", new(sync.Map)).start()
		a.openState("parent", docState, noDeadline) // it makes no call, and so takes nothing
		first, second := a.openState("first", docState, noDeadline), a.openState("second", docState, noDeadline)
		first.want("", link.OpServe, forRequest)
		second.want(secondProcess, link.OpServe, forRequest)

		notes := link.Hello{Kind: "doc", Table: "notes"}
		a.openState("notes", notes, noDeadline).want("", link.OpServe, link.Frame{TableID: "8"})
		notes.Table, notes.HasDeadline = "timers", true
		a.openState("timers", notes, noDeadline).want(secondProcess, link.OpServe, link.Frame{TableID: "9"})

		// In a reload, the next process can start just before the last has exited.
		time.AfterFunc(time.Second, func() { _ = first.conn.Close() })
		second.want("", link.OpServe, forRequest)
	})
}

// A deadline needs no flag and no request. If it has gone to the wrong process, a request takes the
// right away from that, but only after its work.
func TestLink_LendsRightForDeadline(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a := l.newLinkAgent("a1", &epochs).start()
		worker := a.openState("worker", docState, noDeadline)
		a.openState("script", docState, func(s *fakeState, _ link.Frame) link.Frame {
			s.want("", link.OpServe, link.Frame{TableID: docState.TableID})
			time.Sleep(2 * time.Second)
			l.record("script finished")
			return link.Frame{At: millisIn(10 * time.Second)}
		})
		worker.setAlarm(a.activate(&epochs, "1"), time.Second)
		l.awaitEvent("script deadline 1")
		time.Sleep(100 * time.Millisecond)
		worker.want("", link.OpServe, forRequest)
		l.record("worker serves")
		l.awaitEvent("worker deadline 1")
		l.wantOrder("script finished", "worker serves")
		l.wantCount("script closed", 1)
	})
}

// A borrower that gets a request of its own during its recall keeps the right, and its link.
func TestLink_OwnRequestEndsRecall(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a := l.newLinkAgent("a1", &epochs).start()
		rival := a.openState("rival", docState, noDeadline)
		a.openState("borrower", docState, func(s *fakeState, call link.Frame) link.Frame {
			if call.Op == link.OpDeadline {
				s.want("", link.OpServe, link.Frame{TableID: docState.TableID})
				time.Sleep(time.Second) // the rival recalls the right meanwhile
				s.want("", link.OpServe, forRequest)
			}
			return link.Frame{}
		})
		rival.setAlarm(a.activate(&epochs, "1"), time.Second)
		l.awaitEvent("borrower deadline 1")
		time.Sleep(100 * time.Millisecond)
		rival.want(secondProcess, link.OpServe, forRequest)
		l.wantCount("borrower closed", 0)
	})
}

// A forked helper has the newest link, but not the worker's threads.
func TestLink_LendsRightToWorker(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a := l.newLinkAgent("a1", &epochs).start()
		open := func(name string, pid int) *fakeState {
			hello := docState
			hello.PID = pid
			return a.openState(name, hello, noDeadline)
		}
		open("master", workerPID-1)
		open("worker", workerPID)
		open("helper", workerPID+1).setAlarm(a.activate(&epochs, "1"), 0)
		time.Sleep(time.Second)
		l.wantCount("worker deadline", 1)
	})
}

// Neither a State without the option nor an agent without --alarms ends an alarm.
func TestLink_AlarmWaitsForDeadline(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a := l.newLinkAgent("a1", &epochs).start()
		old := docState
		old.HasDeadline = false
		a.openState("old", old, noDeadline).setAlarm(a.activate(&epochs, "1"), 0)
		time.Sleep(5 * time.Second)
		a.openState("new", docState, noDeadline)
		l.awaitEvent("new deadline 1")
		l.wantCount("old deadline", 0)
	})
}

func TestLink_StopsSlowDeadline(t *testing.T) {
	t.Run("default", func(t *testing.T) { testSlowDeadline(t, 10*time.Second, time.Minute) })
	t.Run("longer --hook-timeout", func(t *testing.T) { testSlowDeadline(t, 2*time.Minute, 2*time.Minute) })
}

func testSlowDeadline(t *testing.T, hookTimeout, want time.Duration) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a := l.newLinkAgent("a1", &epochs)
		a.config.IdleTimeout, a.config.HookTimeout = 2*time.Second, hookTimeout
		s := a.start().openState("worker", docState, func(_ *fakeState, call link.Frame) link.Frame {
			if l.count("worker deadline") == 1 {
				<-l.Context().Done()
			}
			return link.Frame{}
		})
		s.want("", link.OpServe, forRequest)
		s.setAlarm(a.activate(&epochs, "1"), 0)
		time.Sleep(want - time.Second)
		l.wantCount("worker", 1) // the key has stayed, and has had no second call
		time.Sleep(5 * time.Second)
		l.wantCount("worker stop", 1)
		l.wantCount("worker deadline", 2)
	})
}

// A deadline that stays may be the next of several for one moment, or one whose callback counts its failures.
func TestLink_RepeatsSameDeadlineQuicklyAtFirst(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a, at := l.newLinkAgent("a1", &epochs).start(), millisIn(0)
		s := a.openState("worker", docState, func(*fakeState, link.Frame) link.Frame { return link.Frame{At: at} })
		s.setAlarm(a.activate(&epochs, "1"), 0)
		time.Sleep(3 * time.Second)
		if got := l.count("worker deadline"); got < 12 || got > 60 {
			t.Errorf("got %d calls in 3 s, want 12 to 60", got)
		}
		time.Sleep(time.Minute)
		before := l.count("worker deadline")
		time.Sleep(time.Minute)
		if got := l.count("worker deadline") - before; got < 5 || got > 6 {
			t.Errorf("got %d calls in the second minute, want one in 10 s", got)
		}
	})
}

// The leader would back off after a time that is not later than the alarm's.
func TestLink_RepeatsPastDeadlinesQuickly(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a, first := l.newLinkAgent("a1", &epochs).start(), millisIn(0)
		s := a.openState("worker", docState, func(*fakeState, link.Frame) link.Frame {
			return link.Frame{At: first + int64(l.count("worker deadline"))}
		})
		s.setAlarm(a.activate(&epochs, "1"), 0)
		time.Sleep(20 * time.Second)
		if got := l.count("worker deadline"); got < 80 || got > 400 {
			t.Errorf("got %d calls in 20 s, want 80 to 400", got)
		}
	})
}

func TestLink_LimitsThreads(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		a, hello := l.newLinkAgent("a1", &epochs).start(), docState
		hello.HasThreads = true
		s := a.openState("worker", hello, func(*fakeState, link.Frame) link.Frame {
			ctxtime.Wait(l.Context(), 15*time.Second)
			return link.Frame{}
		})
		for i := range 20 {
			s.setAlarm(a.activate(&epochs, strconv.Itoa(i)), time.Second)
		}
		time.Sleep(10 * time.Second)
		l.wantCount("worker deadline", 16)
		time.Sleep(10 * time.Second)
		l.wantCount("worker deadline", 20)
	})
}

func TestLink_ReportsEndedEpoch(t *testing.T) {
	for _, hooks := range []string{"", "/berth"} {
		runLab(t, func(l *lab) {
			var epochs sync.Map
			a := l.newLinkAgent("a1", &epochs)
			a.config.Hooks, a.config.IdleTimeout = hooks, 2*time.Second
			s := a.start().openState("worker", docState, noDeadline)
			s.want("", link.OpServe, forRequest)
			key := a.activate(&epochs, "1")
			if s.want("", link.OpCheck, key).HasEnded {
				t.Error("the epoch of an active key has ended")
			}
			l.awaitEvent("worker ended 1")
			if !s.want("", link.OpCheck, key).HasEnded {
				t.Error("the epoch of a released key has not ended")
			}
			if got := s.want("", link.OpServe, forRequest).Epoch; got != key.Epoch {
				t.Errorf("got the highest ended epoch %d, want %d", got, key.Epoch)
			}
			key.At = millisIn(time.Second)
			s.want("does not own", link.OpAlarm, key)
		})
	}
}

func TestIdleTimeout_Default(t *testing.T) {
	for name, test := range map[string]struct {
		prepare      func(*Config)
		afterRequest func(*labAgent)
		wantKeys     int
	}{
		"no hooks": {wantKeys: 1},
		"set":      {prepare: func(c *Config) { c.IdleTimeoutIsDefault = false }},
		"hooks":    {prepare: func(c *Config) { c.Hooks = "/berth" }},
		"link":     {afterRequest: func(a *labAgent) { a.openState("worker", docState, noDeadline) }},
		"link of another kind": {wantKeys: 1, afterRequest: func(a *labAgent) {
			a.openState("worker", link.Hello{Kind: "other"}, noDeadline)
		}},
		"linger": {prepare: func(c *Config) { c.Member.Linger = time.Hour }, afterRequest: func(a *labAgent) { a.shutDown() }},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				var epochs sync.Map
				a := l.newLinkAgent("a1", &epochs)
				a.config.IdleTimeout, a.config.IdleTimeoutIsDefault = 2*time.Second, true
				if test.prepare != nil {
					test.prepare(&a.config)
				}
				a.start().activate(&epochs, "1")
				time.Sleep(5 * time.Second)
				if test.afterRequest != nil {
					test.afterRequest(a)
				}
				time.Sleep(5 * time.Second)
				if got := a.keys.Counts().Total(); got != test.wantKeys {
					t.Errorf("got %d keys, want %d", got, test.wantKeys)
				}
			})
		})
	}
}

func TestLink_OtherTable(t *testing.T) {
	runLab(t, func(l *lab) {
		// This State connects only when the agent asks for its table.
		lazy := link.Hello{Kind: "doc", Table: docState.Table}
		hasTable := func(id string) stateHandler {
			return func(*fakeState, link.Frame) link.Frame { return link.Frame{TableID: id} }
		}
		for _, name := range []string{"a1", "a2"} {
			a := l.newLinkAgent(name, new(sync.Map))
			s := a.startWithState(lazy, hasTable(docState.TableID))
			l.await(name+" to be ready", a.isReady)
			s.want("", link.OpServe, forRequest)
		}

		early := l.newLinkAgent("early", new(sync.Map))
		early.startWithState(lazy, hasTable("8"))
		late := l.newLinkAgent("late", new(sync.Map)).start()
		late.openState("late", lazy, noDeadline).call(link.OpServe, link.Frame{TableID: "8"})
		for _, a := range []*labAgent{early, late} {
			if err := a.wait(); !errors.Is(err, keywork.ErrOtherTable) {
				t.Errorf("%s: got %v, want %v", a.name, err, keywork.ErrOtherTable)
			}
		}
	})
}

func TestLink_Sweep(t *testing.T) {
	runLab(t, func(l *lab) {
		var epochs sync.Map
		handle := func(_ *fakeState, call link.Frame) link.Frame {
			switch {
			case call.Op == link.OpVisit && call.Key == "bad":
				return link.Frame{Error: "the step has thrown"}
			case call.Op == link.OpVisit && call.Key == "timed":
				return link.Frame{At: millisIn(10 * time.Second)}
			}
			return link.Frame{}
		}
		a1, a2 := l.newLinkAgent("a1", &epochs).start(), l.newLinkAgent("a2", &epochs).start()
		s := a1.openState("state", docState, handle)
		a2.openState("state", docState, handle)
		a1.activate(&epochs, "active")

		reply := s.want("", link.OpSweep, link.Frame{TableID: "7", Keys: []string{"bad", "active", "timed", "a/b?c"}})
		if reply.Failures != 1 || reply.Failure != "doc/bad: the step has thrown" {
			t.Errorf("got %d failures, such as %q; want that of doc/bad", reply.Failures, reply.Failure)
		}
		l.wantCount("state visit", 4)
		l.wantCount("state visit a/b?c", 1)
		time.Sleep(time.Second)
		if got := a1.keys.Counts().Total() + a2.keys.Counts().Total(); got != 1 {
			t.Errorf("got %d keys after the sweep, want only the active one", got)
		}
		l.awaitEvent("state deadline timed")

		// The next release has a step, and has not reached the owner yet.
		owner, other := a1, a2
		if a2.keys.Find(placement.Identity{Kind: "doc", Key: "active"}, a1.activate(&epochs, "active").Epoch) != nil {
			owner, other = a2, a1
		}
		newer := docState
		newer.Steps = 1
		reply = other.openState("newer", newer, handle).want("", link.OpSweep, link.Frame{TableID: "7", Keys: []string{"active"}})
		if !strings.Contains(reply.Failure, "finish the rollout") {
			t.Errorf("got the failure %q, want one about the rollout", reply.Failure)
		}
		owner.want(http.StatusNotImplemented, visitMethod, visitPath+"?kind=doc&key=1")
	})
}

// setHookAlarms makes alarms for some keys due together, and lets hook handle them.
func (a *labAgent) setHookAlarms(keys int, hook func()) {
	var epochs sync.Map
	a.serve = a.lab.newLinkAgent("", &epochs).serve
	a.config.Hooks, a.config.Alarms = "", true
	a.hook = func(w http.ResponseWriter, _ string, _ hookRequest) {
		a.lab.record("hook")
		hook()
		_, _ = io.WriteString(w, `{"next":null}`)
	}
	at := millisIn(10 * time.Second)
	a.start()
	for i := range keys {
		key := a.activate(&epochs, strconv.Itoa(i))
		a.wantSet(http.StatusNoContent, fmt.Sprintf(`{"kind":"doc","key":%q,"epoch":"%d","at":%d}`, key.Key, key.Epoch, at))
	}
	a.lab.awaitEvent("hook")
}

// Hooks that hang leave threads for requests, even after --hook-timeout.
func TestAlarm_LeavesThreads(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.threads, a.config.UpstreamClose = 16, true
		a.setHookAlarms(40, func() { ctxtime.Wait(l.Context(), 50*time.Second) })
		for range 20 {
			begin := time.Now()
			a.want(http.StatusOK, "PUT", "/docs/other")
			if waited := time.Since(begin); waited > time.Second {
				t.Fatalf("a request has waited for %v", waited)
			}
			time.Sleep(2 * time.Second)
		}
		l.wantCount("hook", alarmHooksBase)
	})
}

func TestAlarm_AdaptsToService(t *testing.T) {
	for name, test := range map[string]struct {
		threads          int
		after            time.Duration
		wantMin, wantMax int
	}{
		"event loop":  {0, 14 * time.Second, 32, 64},
		"two threads": {2, 42 * time.Second, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				var running atomic.Int64
				a := l.newAgent("a1")
				a.threads, a.config.UpstreamClose = test.threads, true
				a.setHookAlarms(130, func() {
					defer running.Add(-1)
					running.Add(1)
					ctxtime.Wait(l.Context(), 4*time.Second)
				})
				time.Sleep(test.after)
				if got := int(running.Load()); got < test.wantMin || got > test.wantMax {
					t.Errorf("got %d running hooks, want %d to %d", got, test.wantMin, test.wantMax)
				}
			})
		})
	}
}

// After a release, the retry would run beside the slow hook, under a new epoch.
func TestAlarm_SlowHookKeepsKey(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.IdleTimeout = 2 * time.Second
		a.setHookAlarms(1, func() { ctxtime.Wait(l.Context(), 25*time.Second) })
		time.Sleep(24 * time.Second)
		if got := a.keys.Counts().Total(); got != 1 {
			t.Errorf("got %d keys during the hook, want 1", got)
		}
		time.Sleep(20 * time.Second)
		l.wantCount("hook", 1)
	})
}
