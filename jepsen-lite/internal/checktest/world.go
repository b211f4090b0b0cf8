package checktest

import (
	"cmp"
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Config configures [Make].
type Config struct {
	Seed uint64
	// Ops is the approximate number of operations. The default is 500.
	Ops int
	// Clients is the number of concurrent clients. The default is 4.
	Clients int
	// Identities is the number of identities, each of which is used for part of the run. The
	// default is Ops/100, but at least 3.
	Identities int
	// Unknown is the percentage of changes whose outcome is unknown.
	Unknown int
	// Kills is the number of member kills, spread over the run.
	Kills int
}

// World is a generated history and its committed log.
type World struct {
	Events []history.Event
	Log    []replay.Entry
}

// task is a function scheduled for a simulated time.
type task struct {
	at int64
	n  int // scheduling order, to break ties deterministically
	do func()
}

type taskHeap []task

func (m taskHeap) Len() int { return len(m) }
func (m taskHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(m[i].at, m[j].at), m[i].n-m[j].n) < 0
}
func (m taskHeap) Swap(i, j int) { m[i], m[j] = m[j], m[i] }
func (m *taskHeap) Push(x any)   { *m = append(*m, x.(task)) }
func (m *taskHeap) Pop() any {
	last := (*m)[len(*m)-1]
	*m = (*m)[:len(*m)-1]
	return last
}

// server is a simulated server and its published state.
type server struct {
	name string
	view *snapshot.View
}

// world is the state of the simulation.
type world struct {
	Config
	*World
	rand      *rand.Rand
	now       int64          // simulated time, in nanoseconds
	todo      taskHeap       // scheduled tasks, the earliest first
	scheduled int            // number of tasks so far; orders simultaneous ones
	machine   *fsm.Machine   // applies the log
	view      *snapshot.View // the leader's state
	index     uint64         // of the last log entry
	servers   []*server
	members   []*member
	waiting   []waiter                       // tasks that wait for a condition on the state
	calls     int                            // number of operations invoked
	op        uint64                         // the last operation number
	session   map[string]placement.SessionID // each client's lock session
	streams   []*stream                      // watch streams
	final     bool                           // the final reads have begun
}

// waiter runs then once the leader's state satisfies want.
type waiter struct {
	want func(*snapshot.View) bool
	then func()
}

const (
	us = int64(time.Microsecond)
	ms = int64(time.Millisecond)
	// term is the Raft term. The leader never changes.
	term = 1
)

// Make generates a valid history.
func Make(c Config) *World {
	c.Ops, c.Clients = cmp.Or(c.Ops, 500), cmp.Or(c.Clients, 4)
	c.Identities = cmp.Or(c.Identities, max(3, c.Ops/100))
	w := &world{
		Config:  c,
		World:   &World{},
		rand:    rand.New(rand.NewPCG(c.Seed, 1)),
		machine: fsm.New(snapshot.Empty()),
		session: map[string]placement.SessionID{},
	}
	w.machine.Observed = true
	for _, name := range []string{"s1", "s2", "s3"} {
		w.servers = append(w.servers, &server{name: name, view: snapshot.Empty()})
	}
	w.begin()
	for len(w.todo) > 0 {
		m := heap.Pop(&w.todo).(task)
		w.now = m.at
		m.do()
	}
	w.end()
	w.fillWatchEvents()
	slices.SortStableFunc(w.Events, func(a, b history.Event) int { return cmp.Compare(a.At, b.At) })
	return w.World
}

// after schedules do to run after the given delay.
func (w *world) after(after int64, do func()) {
	w.scheduled++
	heap.Push(&w.todo, task{w.now + max(1, after), w.scheduled, do})
}

// jitter returns a random duration within 50% of about.
func (w *world) jitter(about int64) int64 { return about/2 + w.rand.Int64N(about) }

func (w *world) record(e history.Event) {
	e.At = w.now
	w.Events = append(w.Events, e)
}

func (w *world) begin() {
	w.record(history.Event{Run: &history.Run{
		Format: history.Format, Scenario: "checktest", Seed: w.Seed, Tier: 1,
		Servers:  []string{"s1", "s2", "s3"},
		Members:  []string{"m1", "m2", "m3"},
		Workload: []string{"lookup", "activation", "lock", "watch", "export", "restore", "block", "drain"},
		Bounds:   history.Bounds{Progress: 10e9, Gap: 5e9, Goroutines: 10, Descriptors: 5},
	}})
	w.usage(false)
	w.record(history.Event{Phase: &history.Phase{Name: history.PhaseSteady}})
	w.appendEntry(fsm.EncodeStart(fsm.Start{
		Server:    "s1",
		ReadLease: uint64(time.Second),
		MemberTTL: uint64(time.Second),
		ClusterID: "checktest",
		Seed:      7,
	}))
	for i := range 3 {
		w.join(fmt.Sprintf("m%d", i+1))
	}
	for i := range w.Clients {
		c := &client{world: w, name: fmt.Sprintf("c%d", i+1)}
		r := w.commit(&fsm.OpenSession{Session: placement.Session{TTL: time.Minute, Holder: c.name}}, snapshot.RequestID{})
		w.session[c.name] = r.Session
		w.after(w.jitter(ms), c.next)
	}
	w.watch("", "")
	w.watch("cart", "1")
	w.after(ms, w.tick)
	for i := range w.Kills {
		lasts := int64(w.Ops) * 300 * us / int64(w.Clients) // approximate length of the run
		w.after(lasts*int64(i+1)/int64(w.Kills+1)+w.jitter(ms), func() { w.kill(i % len(w.members)) })
	}
}

// appendEntry appends an entry to the log and applies it.
func (w *world) appendEntry(data []byte) *fsm.Output {
	w.index++
	w.Log = append(w.Log, replay.Entry{Index: w.index, Term: term, Command: data})
	out, err := w.machine.Apply(w.index, term, data)
	if err != nil {
		panic(fmt.Sprintf("checktest: apply: %v", err))
	}
	w.view = w.machine.Publish()
	w.servers[0].view = w.view
	if w.index%16 == 0 {
		w.digest(w.servers[0], false)
	}
	// Wake the waiters whose condition now holds, each in its own task.
	var still []waiter
	for _, x := range w.waiting {
		if x.want(w.view) {
			w.after(w.jitter(20*us), x.then)
		} else {
			still = append(still, x)
		}
	}
	w.waiting = still
	return out
}

// barrier returns the highest index that all servers have published.
func (w *world) barrier() uint64 {
	b := w.index
	for _, s := range w.servers {
		b = min(b, s.view.Index)
	}
	return b
}

// commit applies a command in a new log entry and returns its result.
func (w *world) commit(body fsm.Body, request snapshot.RequestID) fsm.Result {
	command, err := fsm.Encode(fsm.Command{Request: request, Body: body})
	if err != nil {
		panic(fmt.Sprintf("checktest: %v", err))
	}
	out := w.appendEntry(fsm.AppendEntry(nil, fsm.Batch{Term: term, Barrier: w.barrier(), Time: uint64(w.now / ms)}, [][]byte{command}))
	return out.Results[0]
}

// await schedules then to run once the leader's state satisfies want.
func (w *world) await(want func(*snapshot.View) bool, then func()) {
	if want(w.view) {
		w.after(w.jitter(20*us), then)
		return
	}
	w.waiting = append(w.waiting, waiter{want, then})
}

// done reports whether the clients have invoked all their operations.
func (w *world) done() bool { return w.calls >= w.Ops }

// tick runs periodically. It lets random followers catch up, records the status of each server,
// advances the barrier, and marks the watch streams.
func (w *world) tick() {
	for _, s := range w.servers[1:] {
		if w.rand.IntN(3) > 0 && s.view != w.view {
			s.view = w.view
			if w.index%16 == 0 {
				w.digest(s, false)
			}
		}
		w.record(history.Event{Server: &history.Server{
			Name: s.name, Role: "follower", Term: term, Leader: "s1",
			Applied: s.view.Index, Barrier: s.view.Barrier, LeaseUntil: w.now + 100*ms,
		}})
	}
	w.record(history.Event{Server: &history.Server{
		Name: "s1", Role: "leader", Term: term, Leader: "s1", Applied: w.view.Index, Barrier: w.view.Barrier,
	}})
	if v := w.view; v.OldestRemoval() != 0 && v.OldestRemoval() <= w.barrier() {
		w.appendEntry(fsm.AppendEntry(nil, fsm.Batch{Term: term, Barrier: w.barrier(), Time: uint64(w.now / ms)}, nil))
	}
	for _, s := range w.streams {
		s.mark()
	}
	if !w.done() || len(w.waiting)+len(w.todo) > 0 {
		w.after(w.jitter(ms), w.tick)
	}
}

func (w *world) digest(s *server, final bool) {
	w.record(history.Event{Digest: &history.Digest{
		Server: s.name, Index: s.view.Index, Digest: replay.Digest(s.view.Digest()), Recomputed: final, Final: final,
	}})
}

// usage records the servers' resource usage, which is higher on the leader.
func (w *world) usage(final bool) {
	for i, s := range w.servers {
		w.record(history.Event{Usage: &history.Usage{
			Server: s.name, Goroutines: 100 - 20*min(i, 1), Descriptors: 30 - 5*min(i, 1), Final: final,
		}})
	}
}

// end runs everything that follows the clients' operations: the final reads, the remaining
// workloads and the teardown.
func (w *world) end() {
	w.now += ms
	w.final = true
	w.record(history.Event{Phase: &history.Phase{Name: history.PhaseHealed}})
	for _, s := range w.servers {
		s.view = w.view
	}
	c := &client{world: w, name: "last"}
	for i := range w.Identities {
		for _, s := range w.servers {
			c.lookup(identity(i), s, history.Leader, true)
		}
	}
	w.simulateCrashLoop()
	w.simulateBlock()
	w.simulateDrain()
	for _, f := range []history.F{history.Place, history.Remove, history.Acquire, history.Release, history.Export} {
		w.runFinalOp(f)
	}
	w.record(history.Event{Phase: &history.Phase{Name: history.PhaseFinal}})
	for _, s := range w.servers {
		w.digest(s, true)
	}
	w.usage(true)
	w.simulateRestore()
	for _, s := range w.streams {
		s.mark()
	}
	for _, m := range w.members {
		for i := range w.Identities {
			if h := m.holds[identity(i)]; h != nil {
				m.recordHold(identity(i), h, "")
			}
		}
	}
	w.record(history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
	w.record(history.Event{Leaks: &history.Leaks{}})
	w.record(history.Event{End: &history.End{}})
}

// simulateRestore records a cluster restored from the final state, with all its placements and some
// new epochs.
func (w *world) simulateRestore() {
	v, err := fsm.Restore(w.view, "restored", 0, false)
	if err != nil {
		panic(fmt.Sprintf("checktest: %v", err))
	}
	x := &history.Restored{
		Index:  w.view.Index,
		Digest: replay.Digest(w.view.Digest()),
		From:   w.view.Cluster.Generation,
		To:     v.Cluster.Generation,
	}
	for p := range v.Placements() {
		if p.Entry.Phase == placement.Settled {
			x.Settled++
		}
	}
	for i := range 3 {
		x.Epochs = append(x.Epochs, uint64(placement.MakeEpoch(x.To, uint64(i+1), 0)))
	}
	w.record(history.Event{Restored: x})
}

// simulateCrashLoop fails the activation of an otherwise unused identity on every member until it
// is blocked as a crash loop.
func (w *world) simulateCrashLoop() {
	id := placement.Identity{Kind: "cart", Key: "crashes"}
	for range placement.CrashesFree + 1 {
		w.now += us
		e := w.commit(&fsm.Place{Identity: id}, snapshot.RequestID{}).Entry
		for e.Phase == placement.Pending {
			w.now += us
			failure := placement.Failure{Code: placement.FailureActivation, Text: "no file"}
			e = w.commit(&fsm.Fail{Identity: id, Epoch: e.Epoch, Failure: failure}, snapshot.RequestID{}).Entry
		}
	}
}

// simulateDrain drains a member and meanwhile places an identity that it could otherwise get.
func (w *world) simulateDrain() {
	m := w.members[0]
	run := func(body fsm.Body) fsm.Result {
		w.now += us
		return w.commit(body, snapshot.RequestID{})
	}
	id := placement.Identity{Kind: "cart", Key: "elsewhere"}
	run(&fsm.Drain{Incarnation: m.inc})
	run(&fsm.Place{Identity: id})
	run(&fsm.Drain{Incarnation: m.inc, Off: true})
	run(&fsm.Evict{Identity: id})
}

// simulateBlock blocks an identity, looks it up, and unblocks it.
func (w *world) simulateBlock() {
	id := placement.Identity{Kind: "cart", Key: "blocked"}
	subject := snapshot.Subject{Identity: id}
	c := &client{world: w, name: "operator"}
	run := func(x history.Call, body fsm.Body) {
		w.now += us
		op := c.call(x)
		w.now += us
		w.commit(body, snapshot.RequestID{})
		w.now += us
		w.record(history.Event{OK: &history.Answer{Op: op, Read: proof(w.servers[0], w.view, "leader")}})
	}
	run(history.Call{F: history.Block, Subject: id.String()}, &fsm.Block{Subject: subject})
	w.now += us
	w.appendEntry(fsm.AppendEntry(nil, fsm.Batch{Term: term, Barrier: w.barrier(), Time: uint64(w.now / ms)}, nil))
	w.now += us
	op := c.call(history.Call{F: history.Lookup, Identity: id.String(), Level: history.Leader})
	w.now += us
	w.record(history.Event{OK: &history.Answer{Op: op, Phase: history.Absent, Read: proof(w.servers[0], w.view, "leader")}})
	run(history.Call{F: history.Unblock, Subject: id.String()}, &fsm.Unblock{Subject: subject})
	w.now += us
	w.streams[0].mark()
	for _, s := range w.servers {
		s.view = w.view
	}
}
