package alarms

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/internal/leader/starter"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	tick    = 100 * time.Millisecond
	startMs = 1_800_000_000_000
	dayMs   = 24 * 3600 * 1000
)

// world is a state machine, a dispatcher, and one member that hosts carts and rooms.
type world struct {
	*Dispatcher
	t             testing.TB
	machine       *fsm.Machine
	view          *snapshot.View
	elapsed, skew time.Duration
	session       *orders.Session
	placed        int
	refuses       bool   // the member activates nothing
	lastDeleted   string // nor does it know the keys up to this one

	hangs map[placement.Identity]bool // the identities whose loads never end
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, machine: fsm.New(snapshot.Empty()), view: snapshot.Empty()}
	w.Dispatcher = New(Config{
		View:          func() *snapshot.View { return w.view },
		Now:           func() lease.Instant { return lease.Instant(time.Hour + w.elapsed) },
		Wall:          func() time.Time { return time.UnixMilli(startMs).Add(w.elapsed + w.skew) },
		PlacementsMax: func() int { return 1 << 30 },
		Starter: starter.Config{
			Outage:         func(string) (int, bool) { return 0, false },
			ConfirmTimeout: func(*snapshot.View, string) time.Duration { return 5 * time.Second },
		},
	})
	w.apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c", Seed: 1, Time: 1}))
	w.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: fsm.AlarmLevel}})
	w.do(&fsm.SetFeatureLevel{Level: fsm.AlarmLevel})
	w.connect(w.do(&fsm.Join{Member: placement.Member{ID: "m1", Address: "m1:1", Kinds: []string{"cart", "room"}}}).Incarnation)
	return w
}

func (w *world) connect(inc placement.Incarnation) {
	w.session = orders.NewSession(inc)
	w.Attach(w.session, []string{"cart", "room"})
}

func (w *world) apply(entry []byte) []fsm.Result {
	w.machine.Observed = true
	out, err := w.machine.Apply(w.view.Index+1, 1, entry)
	if err != nil {
		w.t.Fatal(err)
	}
	w.view = w.machine.Publish()
	w.Observe(out.Changes)
	return out.Results
}

// commit applies an entry that also completes all earlier removals.
func (w *world) commit(commands ...[]byte) []fsm.Result {
	return w.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: w.view.Index}, commands))
}

func (w *world) do(body fsm.Body) fsm.Result {
	command, err := fsm.Encode(fsm.Command{Body: body})
	if err != nil {
		w.t.Fatal(err)
	}
	return w.commit(command)[0]
}

// add gives n identities an alarm, and returns the last. Their keys are as long as a UUID.
func (w *world) add(kind string, n int, due uint64) (id placement.Identity) {
	e := snapshot.NewEditor(w.view)
	for i := range n {
		id = placement.Identity{Kind: kind, Key: fmt.Sprintf("%036d", w.view.AlarmCount()+i)}
		e.PutAlarm(snapshot.Alarm{Identity: id, Due: due, Version: 1})
	}
	w.view = e.Publish()
	w.machine = fsm.New(w.view)
	return id
}

// run lets time pass, and returns the number of orders. The member passes each to handle, unless nil.
func (w *world) run(d time.Duration, handle func(fsm.AlarmOwner)) (n int) {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	for range d / tick {
		w.elapsed += tick
		for _, id := range w.Step() {
			w.activate(id)
		}
		for list, err := w.session.Next(noWait); err == nil; list, err = w.session.Next(noWait) {
			n += len(list)
			for _, o := range list {
				if handle != nil {
					handle(fsm.AlarmOwner{Identity: o.Identity, Incarnation: w.session.Incarnation, Epoch: o.Epoch})
				}
			}
		}
	}
	return n
}

func (w *world) activate(id placement.Identity) {
	w.placed++
	e := w.do(&fsm.Place{Identity: id}).Entry
	if w.hangs[id] {
		return
	}
	if w.refuses || id.Key <= w.lastDeleted {
		w.release(fsm.AlarmOwner{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
		return
	}
	w.do(&fsm.Confirm{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
}

func (w *world) release(o fsm.AlarmOwner) {
	w.do(&fsm.Release{Identity: o.Identity, Incarnation: o.Incarnation, Epoch: o.Epoch})
	w.commit()
}

func (w *world) postpone(o fsm.AlarmOwner, next uint64) {
	a, _ := w.view.Alarm(o.Identity)
	w.do(&fsm.EndAlarm{AlarmOwner: o, Next: next, Version: a.Version})
	w.Finish(o, next, "")
}

func (w *world) end(o fsm.AlarmOwner) { w.postpone(o, 0) }

func (w *world) want(what string, got, want int) {
	w.t.Helper()
	if got != want {
		w.t.Errorf("%s: got %d, want %d", what, got, want)
	}
}

func (w *world) wantDelay(id placement.Identity, text string) {
	w.t.Helper()
	if got := fmt.Sprint(w.Delay(id)); !strings.Contains(got, text) {
		w.t.Errorf("got the delay %s, want one with %q", got, text)
	}
}

// An identity that stops after each call is not slowed down like one that keeps failing.
func TestPeriodicAlarmIsOnTime(t *testing.T) {
	w := newWorld(t)
	w.add("cart", 1, startMs+1000)
	for period := range uint64(10) {
		w.want("early orders", w.run(time.Second-tick, nil), 0)
		w.want("orders on time", w.run(tick, func(o fsm.AlarmOwner) {
			w.postpone(o, startMs+1000*(period+2))
			w.release(o)
		}), 1)
	}
	w.want("failures", int(w.Failures()), 0)
}

func TestOpenOrders(t *testing.T) {
	w := newWorld(t)
	id := w.add("cart", 1, startMs)
	w.want("orders", w.run(repeatAfter, nil), 1)
	w.wantDelay(id, "m1 to finish the callback")
	w.want("repeated orders", w.run(tick, nil), 1)
	old := w.session
	w.connect(old.Incarnation)
	w.want("orders on a new stream", w.run(tick, nil), 1)
	w.want("suspects of the replaced stream", len(w.Detach(old)), 0)
	w.want("suspects", len(w.Detach(w.session)), 1)
	w.wantDelay(id, "m1 to connect")
}

func TestBackoff(t *testing.T) {
	for why, handle := range map[string]func(*world, fsm.AlarmOwner){
		"broken":        func(w *world, o fsm.AlarmOwner) { w.Finish(o, 0, "broken") },
		failureNotLater: func(w *world, o fsm.AlarmOwner) { w.postpone(o, startMs) },
		failureEnded:    (*world).release,
	} {
		w := newWorld(t)
		id := w.add("cart", 1, startMs)
		w.want(why+": orders in 80 seconds", w.run(80*time.Second, func(o fsm.AlarmOwner) { handle(w, o) }), 14)
		w.wantDelay(id, "14 "+why)
		w.want("orders after the repair", w.run(backoffMax, w.end), 1)
		w.want("retained attempts", len(w.lanes["cart"].attempts), 0)
	}
}

func TestBackoff_FailedPlacements(t *testing.T) {
	w := newWorld(t)
	w.refuses = true
	id := w.add("cart", 1, startMs)
	w.run(90*time.Second, nil)
	w.want("placements", w.placed, 14)
	w.do(&fsm.ClearAlarm{Identity: id})
	w.run(tick, nil)
	w.want("retained attempts", len(w.lanes["cart"].attempts), 0)
}

func TestDeletedIdentitiesDelayNoOthers(t *testing.T) {
	w := newWorld(t)
	w.lastDeleted = w.add("cart", 1200, startMs).Key
	w.add("cart", 20, startMs+1000)
	w.want("orders", w.run(3*time.Second, w.end), 20)
	w.placed = 0
	w.run(10*time.Second, nil)
	w.want("placements of deleted carts in 10 s", w.placed, 400)
	w.add("room", 20, startMs+dayMs) // so that the next keys are new
	w.add("cart", 20, startMs)
	w.want("orders among the retries", w.run(time.Second, w.end), 20)
	w.lastDeleted = "" // it was a bad release
	w.want("orders after the rollback", w.run(15*time.Second, w.end), 1200)
}

func TestHangingKindDelaysNoOther(t *testing.T) {
	w := newWorld(t)
	w.add("cart", scanMax+1000, startMs)
	w.add("room", 1, startMs+1100)
	w.want("orders for carts", w.run(time.Second, nil), openMax)
	w.want("carts that were woken", w.placed, openMax)
	w.want("orders for rooms", w.run(tick, w.end), 1)
	w.connect(w.session.Incarnation)
	w.want("orders after the repair", w.run(2*time.Second, w.end), scanMax+1000)
	w.want("alarms", w.view.AlarmCount(), 0)
}

func TestHangingIdentitiesDelayNoOthers(t *testing.T) {
	w := newWorld(t)
	lastHanging := w.add("cart", 3*openMax, startMs).Key
	var running []fsm.AlarmOwner
	calls := map[string]int{}
	handle := func(o fsm.AlarmOwner) {
		if calls[o.Identity.Key]++; o.Identity.Key > lastHanging {
			w.end(o)
		} else {
			running = append(running, o)
		}
	}
	for range 8 {
		for _, o := range running {
			w.Finish(o, 0, "timeout")
		}
		running = nil
		w.run(20*time.Second, handle)
	}
	w.add("cart", 100, startMs)
	w.want("orders for healthy carts", w.run(2*time.Second, handle), 100)
	if calls[lastHanging] < 2 {
		t.Errorf("the last hanging cart had %d calls, want a retry", calls[lastHanging])
	}
}

func TestHangingLoadsDelayNoOthers(t *testing.T) {
	const healthyDue = 2 * time.Second
	for name, tt := range map[string]struct {
		hanging    int
		hangingDue time.Duration
	}{
		"just before":      {80, 0},
		"many before":      {1000, 0},
		"at the same time": {50, healthyDue},
		"just after":       {1000, healthyDue + tick},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.hangs = map[placement.Identity]bool{}
			for range 10 {
				w.add("cart", 1, startMs+uint64(healthyDue.Milliseconds()))
				for range tt.hanging / 10 {
					w.hangs[w.add("cart", 1, startMs+uint64(tt.hangingDue.Milliseconds()))] = true
				}
			}
			w.want("orders for healthy carts", w.run(healthyDue+15*time.Second, w.end), 10)
			// More would use up the member's slots for activations, which requests need too.
			if limit := 5 * starter.WindowStart; w.placed > limit {
				t.Errorf("got %d placements, want at most %d", w.placed, limit)
			}
		})
	}
}

// Eight loads hang for each that works, and a steady stream of both is due.
func TestHangingLoadsKeepTheWindowOpen(t *testing.T) {
	w := newWorld(t)
	w.hangs = map[placement.Identity]bool{}
	hang := func(n int) {
		for range n {
			w.hangs[w.add("cart", 1, startMs+uint64(w.elapsed.Milliseconds()))] = true
		}
	}
	hang(2 * starter.WindowStart)
	w.run(10*time.Second, nil)
	called := 0
	postpone := func(o fsm.AlarmOwner) { w.postpone(o, startMs+dayMs) } // so that the next keys are new
	for range 30 {
		hang(4)
		w.add("cart", 1, startMs+uint64(w.elapsed.Milliseconds()))
		hang(4)
		called += w.run(2*time.Second, postpone)
	}
	w.want("orders for healthy carts", called+w.run(13*time.Second, postpone), 30)
}

func TestLeavesPlacementsToRequests(t *testing.T) {
	w := newWorld(t)
	w.config.PlacementsMax = func() int { return 20 }
	w.add("cart", 30, startMs)
	w.want("orders", w.run(time.Second, w.end), 18)
	for a := range w.view.Alarms() {
		w.wantDelay(a.Identity, "--max-placements")
	}
}

// The member passivates the identities that wait while its callbacks are slow.
func TestPassivatedBeforeItsTurn(t *testing.T) {
	w := newWorld(t)
	w.add("cart", 1, startMs)
	w.run(tick, w.end) // a fast callback, so the dispatcher wakes ahead
	w.add("cart", 3*openMax, startMs)
	var running []fsm.AlarmOwner
	begin := func(o fsm.AlarmOwner) { running = append(running, o) }
	w.run(time.Second, begin)
	for _, id := range w.lanes["cart"].hosts[w.session.Incarnation].queue {
		e, _ := w.view.Lookup(id)
		w.release(fsm.AlarmOwner{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
	}
	w.elapsed += 27 * time.Second
	for _, o := range running {
		w.end(o)
	}
	w.placed = 0
	w.want("orders", w.run(time.Second, begin), openMax)
	w.want("carts that were woken again", w.placed, openMax)
	w.want("failures", int(w.Failures()), 0)
}

func TestActiveIdentitiesStarveNoOthers(t *testing.T) {
	w := newWorld(t)
	for range 2 * openMax {
		w.activate(w.add("cart", 1, startMs))
	}
	w.add("cart", 1, startMs+500)
	w.placed = 0
	w.run(time.Second, nil)
	w.want("carts that were woken", w.placed, 1)
}

// An application that sets its stored deadline at each start gets a second call.
func TestDeadlineSetAgainIsNoFailure(t *testing.T) {
	w := newWorld(t)
	w.add("cart", 1, startMs)
	w.run(tick, func(o fsm.AlarmOwner) { w.postpone(o, startMs) })
	w.want("further orders", w.run(time.Second, w.end), 1)
	w.want("failures", int(w.Failures()), 0)
}

func TestDateAYearAhead(t *testing.T) {
	w := newWorld(t)
	const deadline = startMs + 70_000
	w.add("cart", 1, deadline)
	w.skew = 365 * 24 * time.Hour
	w.want("early orders", w.run(time.Minute, func(o fsm.AlarmOwner) { w.postpone(o, deadline) }), 12)
	w.skew = 0
	w.want("early orders with the right date", w.run(10*time.Second-tick, nil), 0)
	w.want("orders on time", w.run(tick, w.end), 1)
}

// BenchmarkAlarms_Waiting measures the memory of a million alarms that are not due, and one step.
// The leader takes ten steps a second.
func BenchmarkAlarms_Waiting(b *testing.B) {
	const count = 1_000_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	w := newWorld(b)
	before := heap()
	w.add("cart", count, startMs+dayMs)
	each := (heap() - before) / count
	for b.Loop() {
		w.Step()
	}
	b.ReportMetric(each, "B/alarm")
}
