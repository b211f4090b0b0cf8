package health_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }

var errDatabase = errors.New("no database")

// process is a member with a monitor. Its carts load from a database, and its rooms load nothing.
type process struct {
	*lookupclient.Member
	*healthcheck.Monitor
	down    atomic.Bool // its loads and its default check fail
	check   atomic.Pointer[func(context.Context) error]
	cutOff  atomic.Bool  // it reaches no peer
	stopped atomic.Int64 // carts
}

func (p *process) useDatabase() error {
	if p.down.Load() {
		return errDatabase
	}
	return nil
}

func (p *process) setCheck(check func(context.Context) error) { p.check.Store(&check) }

func (p *process) held() int { return p.State().Held }

// world is a real cluster in virtual time.
type world struct {
	*testing.T
	cluster   *lookuptest.Cluster
	leaveRate uint32
	loadTime  atomic.Int64
	corrupt   sync.Map // of the identities that load nowhere
	keys      int
	monitors  sync.Map // by name
	capacity  uint32
}

func run(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		test(&world{T: t, cluster: lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})})
	})
}

func (w *world) start(name placement.MemberID) *process {
	p := &process{}
	p.setCheck(func(context.Context) error { return p.useDatabase() })
	cart := lookupclient.Kind{
		IdleTimeout: time.Hour,
		Activate: func(ctx context.Context, a *lookupclient.Activation) error {
			ctxtime.Sleep(ctx, time.Duration(w.loadTime.Load()))
			if _, corrupt := w.corrupt.Load(a.Identity); corrupt {
				return errors.New("corrupt value")
			}
			return p.useDatabase()
		},
		Deactivate: func(_ *lookupclient.Activation, d lookupclient.Deactivation) {
			if d.MaySave && d.Cause == lookupclient.ErrStopRequested {
				p.stopped.Add(1)
			}
		},
	}
	kinds := map[string]lookupclient.Kind{"cart": cart, "room": {}, "only-" + string(name): {}}
	p.Member = w.cluster.Join(lookupclient.MemberConfig{
		Name: name, Address: string(name) + ":80", Kinds: kinds,
		LeaveRate: w.leaveRate, Capacity: w.capacity,
	})
	check := func(ctx context.Context) error { return (*p.check.Load())(ctx) }
	probe := func(_ context.Context, peer healthcheck.Peer) (bool, error) {
		monitor, ok := w.monitors.Load(peer.Name)
		if !ok || p.cutOff.Load() {
			return false, errors.New("no response")
		}
		return monitor.(*healthcheck.Monitor).IsHealthy(), nil
	}
	p.Monitor = healthcheck.NewMonitor(private.Of(p.Member).Health(), check, probe)
	w.monitors.Store(name, p.Monitor)
	var running sync.WaitGroup
	running.Go(func() { p.Run(w.Context()) })
	w.Cleanup(running.Wait)
	time.Sleep(300 * time.Millisecond) // the checks of real processes are not in step either
	return p
}

// place places n new identities.
func (w *world) place(kind string, n int) (ids []placement.Identity) {
	w.Helper()
	for range n {
		w.keys++
		ids = append(ids, placement.Identity{Kind: kind, Key: fmt.Sprint(w.keys)})
	}
	w.wantPlaced(ids)
	return ids
}

func (w *world) wantPlaced(ids []placement.Identity) {
	w.Helper()
	results, err := w.cluster.Client().PlaceAll(w.Context(), ids)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	if err != nil {
		w.Fatal(err)
	}
	time.Sleep(100 * time.Millisecond)
}

// pair starts a process that has n carts, and one that has none.
func (w *world) pair(n int) (a, b *process) {
	a = w.start("a")
	w.place("cart", n)
	return a, w.start("b")
}

const ready, notReady = true, false

func (w *world) want(p *process, held int, isReady bool) {
	w.Helper()
	if p.held() != held || (p.Ready() == nil) != isReady {
		w.Fatalf("%s: got %d activations and Ready() = %v, want %d and ready = %v", p.Address(), p.held(), p.Ready(), held, isReady)
	}
}

func TestSickMemberHandsOverAndReturns(t *testing.T) {
	run(t, func(w *world) {
		a := w.start("a")
		w.place("cart", 100)
		w.place("room", 10)
		w.place("only-a", 3)
		b := w.start("b")
		a.down.Store(true)
		time.Sleep(3200 * time.Millisecond)
		w.want(a, 113, ready)
		time.Sleep(7 * time.Second)
		w.place("room", 20)
		w.place("only-a", 1)
		w.want(a, 4, notReady)
		w.want(b, 130, ready)
		if got := a.stopped.Load(); got != 100 {
			w.Errorf("got %d graceful stops, want 100", got)
		}

		a.down.Store(false)
		time.Sleep(15 * time.Second)
		w.want(a, 4, ready)
		if w.place("cart", 30); a.held() == 4 {
			w.Error("the member got no identity after its recovery")
		}
	})
}

func TestSharedOutageMovesNothing(t *testing.T) {
	run(t, func(w *world) {
		all := []*process{w.start("a"), w.start("b"), w.start("c")}
		ids := append(w.place("cart", 30), w.place("room", 90)...)
		held := map[*process]int{}
		for _, p := range all {
			held[p] = p.held()
			p.down.Store(true)
		}
		time.Sleep(2 * time.Minute)
		for _, p := range all {
			w.want(p, held[p], ready)
		}

		for _, p := range all { // the last recovers 5 s after the first
			p.down.Store(false)
			time.Sleep(2500 * time.Millisecond)
		}
		w.wantPlaced(ids)
		time.Sleep(15 * time.Second)
		for _, p := range all {
			if got := p.stopped.Load(); got != 0 || p.Ready() != nil {
				w.Errorf("%s: got %d stops and Ready() = %v, want 0 and nil", p.Address(), got, p.Ready())
			}
		}
	})
}

func passing(context.Context) error { return nil }
func failing(context.Context) error { return errDatabase }

// A peer's check may pass although it cannot load.
func TestHandoverFollowsTheOthersLoads(t *testing.T) {
	run(t, func(w *world) {
		a, b := w.pair(50)
		w.loadTime.Store(int64(time.Second))
		b.setCheck(passing)
		a.down.Store(true)
		time.Sleep(8 * time.Second)
		w.want(b, 1, ready)
		b.down.Store(true)
		time.Sleep(time.Minute)
		w.want(a, 47, ready) // the canary and the first wave
		b.down.Store(false)
		time.Sleep(35 * time.Second)
		w.want(a, 0, notReady)
	})
}

func TestSickMemberWorksIfNoHealthyOneCan(t *testing.T) {
	for name, addPeer := range map[string]func(*world){
		"no peer":   func(*world) {},
		"sick peer": func(w *world) { w.start("b").setCheck(failing) },
		"full peer": func(w *world) {
			w.capacity = 1
			w.start("b")
			w.place("only-b", 1)
		},
		"dead peer": func(w *world) {
			w.start("b").Close()
			w.monitors.Delete(placement.MemberID("b"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				a := w.start("a")
				w.place("cart", 10)
				addPeer(w)
				a.setCheck(failing)
				time.Sleep(20 * time.Second)
				w.want(a, 10, ready)
				w.place("cart", 10)
			})
		})
	}
}

func TestIdentitiesDoNotCirculate(t *testing.T) {
	run(t, func(w *world) {
		a, b := w.pair(20)
		a.setCheck(failing)
		time.Sleep(10 * time.Second)
		w.want(a, 0, notReady)
		b.setCheck(failing)
		time.Sleep(30 * time.Second)
		w.want(a, 0, ready)
		w.want(b, 20, ready)
		w.place("cart", 20)

		c := w.start("c")
		time.Sleep(15 * time.Second)
		w.want(c, 40, ready)
		if got := a.stopped.Load() + b.stopped.Load(); got != 60 {
			w.Errorf("got %d moves, want 20 to b and 40 to c", got)
		}
	})
}

func TestMemberThatReachesNoPeerHandsOver(t *testing.T) {
	run(t, func(w *world) {
		a, _ := w.pair(5)
		a.cutOff.Store(true)
		a.down.Store(true)
		time.Sleep(10 * time.Second)
		w.want(a, 0, notReady)
	})
}

func TestEmptyMemberIsNotReadyOnceOthersDoItsWork(t *testing.T) {
	run(t, func(w *world) {
		_, b := w.pair(1)
		b.down.Store(true)
		time.Sleep(10 * time.Second)
		w.want(b, 0, ready)
		w.place("cart", 20)
		time.Sleep(5 * time.Second)
		w.want(b, 0, notReady)
	})
}

func TestFlappingCheck(t *testing.T) {
	for pattern, wantMoved := range map[string]int64{"xx.": 0, "xxx.": 0, "xxxx.....": 0, "xxxxxxxx........": 20} {
		t.Run(pattern, func(t *testing.T) {
			run(t, func(w *world) {
				a, _ := w.pair(20)
				var calls atomic.Int64
				a.setCheck(func(context.Context) error {
					if pattern[int(calls.Add(1)-1)%len(pattern)] == 'x' {
						return errDatabase
					}
					return nil
				})
				time.Sleep(5 * time.Second) // until it hands over, a sick member gets identities
				for range 20 {
					time.Sleep(3 * time.Second)
					w.place("cart", 4)
				}
				if got := a.stopped.Load(); got != wantMoved {
					w.Errorf("got %d moves, want %d", got, wantMoved)
				}
			})
		})
	}
}

func TestBrokenCheckHasFailed(t *testing.T) {
	for cause, check := range map[string]func(*world){
		"panic: nil map":      func(*world) { panic("nil map") },
		"ended its goroutine": func(*world) { runtime.Goexit() },
		"no result within 3s": func(w *world) { <-w.Context().Done() },
	} {
		t.Run(cause, func(t *testing.T) {
			run(t, func(w *world) {
				a, _ := w.pair(5)
				a.setCheck(func(context.Context) error { check(w); return nil })
				time.Sleep(20 * time.Second)
				w.want(a, 0, notReady)
				if got := a.Ready().Error(); !strings.Contains(got, cause) {
					w.Errorf("got %q, want %q", got, cause)
				}
				a.setCheck(func(context.Context) error { time.Sleep(2 * time.Second); return nil })
				time.Sleep(25 * time.Second)
				w.want(a, 0, ready)
				time.Sleep(time.Second)
				a.setCheck(func(context.Context) error { return nil })
				time.Sleep(2 * time.Second) // no goroutine may sleep when the test ends
			})
		})
	}
}

func TestHangingChecksAreLimited(t *testing.T) {
	run(t, func(w *world) {
		var calls atomic.Int64
		w.start("a").setCheck(func(context.Context) error {
			calls.Add(1)
			<-w.Context().Done()
			return nil
		})
		time.Sleep(90 * time.Second)
		if got := calls.Load(); got != 16 {
			w.Errorf("got %d calls, want 16", got)
		}
	})
}

func TestOthersSetThePace(t *testing.T) {
	run(t, func(w *world) {
		a, b := w.pair(400)
		w.loadTime.Store(int64(500 * time.Millisecond))
		a.down.Store(true)
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			if moving := 400 - a.held() - b.held(); moving > 64 {
				w.Fatalf("got %d identities without an owner, want at most 64", moving)
			}
		}
		w.want(b, 400, ready)
	})
}

func TestLeaveRateLimitsThePace(t *testing.T) {
	run(t, func(w *world) {
		w.leaveRate = 5
		a, b := w.pair(100)
		a.down.Store(true)
		time.Sleep(17 * time.Second)
		if got := b.held(); got < 45 || got > 60 {
			w.Errorf("got %d moves in about 10 s, want about 50", got)
		}
	})
}

func TestCorruptCanaryIsReplaced(t *testing.T) {
	run(t, func(w *world) {
		a := w.start("a")
		oldest := w.place("cart", 1)[0]
		w.corrupt.Store(oldest, true)
		w.place("cart", 20)
		w.start("b")
		a.down.Store(true)
		time.Sleep(20 * time.Second)
		w.want(a, 20, ready)
		for range 15 {
			w.place("cart", 4)
			time.Sleep(time.Second)
		}
		w.want(a, 0, notReady)
	})
}

func TestKindThatSettlesOnPlacementIsNoCanary(t *testing.T) {
	run(t, func(w *world) {
		a := w.start("a")
		w.place("cart", 20)
		if _, err := w.cluster.Client().SetKind(w.Context(), "cart", lookupclient.KindUpdate{Settle: placement.SettleOnPlace}); err != nil {
			w.Fatal(err)
		}
		w.start("b")
		a.down.Store(true)
		time.Sleep(20 * time.Second)
		w.want(a, 20, ready)
		w.place("room", 20) // one that a rejects becomes the canary
		time.Sleep(10 * time.Second)
		w.want(a, 0, notReady)
	})
}

// The leader tries only three members for an identity, so it may miss the few that have yet to notice a
// shared fault, or are the first to notice its end.
func TestSharedFaultInALargeFleetFailsNoPlacement(t *testing.T) {
	run(t, func(w *world) {
		var all []*process
		for i := range 10 {
			all = append(all, w.start(placement.MemberID(fmt.Sprint("p", i))))
		}
		for _, check := range []func(context.Context) error{failing, failing, passing} {
			for _, p := range all {
				p.setCheck(check)
				w.place("cart", 10)
				time.Sleep(400 * time.Millisecond)
			}
		}
	})
}
