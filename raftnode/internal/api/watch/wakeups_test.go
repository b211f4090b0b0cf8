package watch

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// cacheTypes are the event types that a client's cache watches.
var cacheTypes = []apiv1.Event_Type{
	apiv1.Event_UNSETTLED, apiv1.Event_STOPPING, apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED,
}

var (
	owner        = &placement.Member{ID: "m", Incarnation: 1, State: placement.MemberLive}
	pendingEntry = placement.Entry{Phase: placement.Pending, Owner: 1, Epoch: 1}
	settledEntry = placement.Entry{Phase: placement.Settled, Owner: 1, Epoch: 1}
)

func placementChange(key string, before, after placement.Entry) fsm.Change {
	return fsm.Change{
		Type: fsm.PlacementChanged, Identity: placement.Identity{Kind: "cart", Key: key},
		Before: before, Entry: after, Member: owner, Former: owner,
	}
}

func placed(key string) fsm.Change  { return placementChange(key, placement.Entry{}, settledEntry) }
func removed(key string) fsm.Change { return placementChange(key, settledEntry, placement.Entry{}) }

func lockChange(t fsm.ChangeType) fsm.Change {
	return fsm.Change{Type: t, Lock: &fsm.LockClaim{Name: "l"}}
}

// testLog is a ring to which a test commits, in virtual time.
type testLog struct {
	t     *testing.T
	ring  events.Ring
	index uint64
}

func newTestLog(t *testing.T) *testLog {
	l := &testLog{t: t}
	go l.ring.Announce(t.Context())
	return l
}

// commit adds one log entry, and waits until the watchers sleep again. No time passes.
func (l *testLog) commit(changes ...fsm.Change) { l.add(&fsm.Output{Changes: changes}) }

func (l *testLog) add(out *fsm.Output) {
	l.index++
	out.Index = l.index
	l.ring.Add([]*fsm.Output{out}, nil)
	synctest.Wait()
}

// testWatch is both the source and the client of one watcher.
type testWatch struct {
	noStream
	log     *testLog
	wakeUps atomic.Int64

	mu     sync.Mutex
	events []*apiv1.Event
	mark   uint64
	resets int
}

// watch starts a watcher at the end of the log.
func (l *testLog) watch(types ...apiv1.Event_Type) *testWatch {
	w := &testWatch{log: l}
	s := New(Config{
		Name:     func() string { return "s1" },
		Source:   func() (Source, error) { return w, nil },
		ReadView: func(context.Context) (*snapshot.View, error) { return w.View(), nil },
	})
	go func() {
		if err := s.Watch(&apiv1.WatchRequest{Types: types}, w); l.t.Context().Err() == nil {
			l.t.Errorf("the watch of %v ended: %v", types, err)
		}
	}()
	synctest.Wait()
	w.wakeUps.Store(0)
	return w
}

func (w *testWatch) Context() context.Context { return w.log.t.Context() }
func (w *testWatch) Events() *events.Ring     { return &w.log.ring }

func (w *testWatch) View() *snapshot.View {
	v := *snapshot.Empty()
	_, v.Index = w.log.ring.Span()
	return &v
}

func (w *testWatch) AwaitIndex(context.Context, uint64) (*snapshot.View, error) { return w.View(), nil }

// Leader counts the rounds of the watcher's loop, which calls it once in each.
func (w *testWatch) Leader() (string, uint64) {
	w.wakeUps.Add(1)
	return "s1", 1
}

func (w *testWatch) SendMsg(encoded any) error {
	m := &apiv1.WatchResponse{}
	if err := proto.Unmarshal(encoded.(Encoded), m); err != nil {
		return err
	}
	return w.Send(m)
}

func (w *testWatch) Send(m *apiv1.WatchResponse) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, m.Events...)
	if m.Mark != nil {
		w.mark = m.Mark.Index
	}
	if m.Reset_ != nil {
		w.resets++
	}
	return nil
}

// check compares what the client has received. Its last mark must be at the end of the log.
func (w *testWatch) check(wantEvents, wantResets int) {
	w.log.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.events) != wantEvents || w.resets != wantResets || w.mark != w.log.index {
		w.log.t.Errorf("got %d events, %d resets and a mark at %d; want %d, %d and %d",
			len(w.events), w.resets, w.mark, wantEvents, wantResets, w.log.index)
	}
}

func TestWatch_SleepsThroughOtherTypes(t *testing.T) {
	lockTypes := []apiv1.Event_Type{apiv1.Event_LOCK_GRANTED}
	for _, tt := range []struct {
		name   string
		types  []apiv1.Event_Type
		other  []fsm.Change
		wanted fsm.Change
	}{
		{"a cache and placements", cacheTypes, []fsm.Change{placed("a"), placementChange("b", pendingEntry, settledEntry)}, removed("a")},
		{"a cache and locks", cacheTypes, []fsm.Change{lockChange(fsm.LockGranted), lockChange(fsm.LockReleased)}, removed("a")},
		{"a cache and joins", cacheTypes, []fsm.Change{{Type: fsm.MemberJoined, Member: owner}}, removed("a")},
		{"a cache and entries without events", cacheTypes, nil, removed("a")},
		{"locks and placements", lockTypes, []fsm.Change{placed("a"), removed("a")}, lockChange(fsm.LockGranted)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := newTestLog(t)
				w := log.watch(tt.types...)
				for range 100 {
					log.commit(tt.other...)
				}
				if got := w.wakeUps.Load(); got != 0 {
					t.Errorf("100 commits woke the watcher %d times, want 0", got)
				}
				log.commit(tt.wanted)
				w.check(1, 0)
			})
		})
	}
}

// A client needs marks to resume, and a cache to stay in use.
func TestWatch_SleepingWatcherSendsMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newTestLog(t)
		w := log.watch(cacheTypes...)
		for _, idle := range []time.Duration{0, markInterval / 3, 2 * idleMarkInterval} {
			time.Sleep(idle)
			log.commit(placed("a"))
			synctest.Sleep(markInterval)
			w.check(0, 0)
		}
	})
}

// The ring evicts by the number of events and by their size. Neither resets a watcher that sleeps.
func TestWatch_SleepingWatcherKeepsItsPosition(t *testing.T) {
	const commitsPerRing = 64
	const largeBytes = 4096
	large := fsm.Change{Type: fsm.MemberJoined, Member: &placement.Member{Address: strings.Repeat("a", largeBytes)}}
	for name, entry := range map[string][]fsm.Change{
		"many events":  slices.Repeat([]fsm.Change{placed("a")}, events.EventsMax/commitsPerRing),
		"large events": slices.Repeat([]fsm.Change{large}, events.TextBytesMax/largeBytes/commitsPerRing),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := newTestLog(t)
				w := log.watch(cacheTypes...)
				for range 2 * commitsPerRing {
					log.commit(entry...)
				}
				if after, _ := log.ring.Span(); after == 0 {
					t.Fatal("the ring has evicted nothing")
				}
				if got := w.wakeUps.Load(); got > 8 {
					t.Errorf("two rings of events woke the watcher %d times, want at most 8", got)
				}
				log.commit(removed("a"))
				w.check(1, 0)
			})
		})
	}
}

func TestWatch_SleepingWatcherIsResetIfItMayHaveMissedEvents(t *testing.T) {
	for name, loseEvents := range map[string]func(*testLog){
		"an installed snapshot": func(log *testLog) {
			v := *snapshot.Empty()
			log.index += 10
			v.Index = log.index
			log.ring.Begin(&v)
			synctest.Wait()
		},
		"an evicted event": func(log *testLog) {
			log.commit(append([]fsm.Change{removed("a")}, slices.Repeat([]fsm.Change{placed("b")}, events.EventsMax)...)...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := newTestLog(t)
				w := log.watch(cacheTypes...)
				loseEvents(log)
				w.check(0, 1)
			})
		})
	}
}

// A watch of one type gets the same events of that type as a watch of all types, and just as early.
func TestWatch_WakesForEachType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newTestLog(t)
		all, byType := log.watch(), map[apiv1.Event_Type]*testWatch{}
		for number := range apiv1.Event_Type_name {
			if eventType := apiv1.Event_Type(number); eventType != apiv1.Event_UNSPECIFIED {
				byType[eventType] = log.watch(eventType)
			}
		}
		for _, out := range entriesOfAllTypes() {
			log.add(out)
			for eventType, w := range byType {
				want := slices.DeleteFunc(slices.Clone(all.events), func(e *apiv1.Event) bool { return e.Type != eventType })
				if !slices.EqualFunc(w.events, want, func(a, b *apiv1.Event) bool { return proto.Equal(a, b) }) {
					t.Fatalf("the watch of %v got %v, want %v", eventType, w.events, want)
				}
			}
		}
		for eventType, w := range byType {
			if len(w.events) == 0 {
				t.Errorf("no entry causes %v", eventType)
			}
		}
	})
}

// entriesOfAllTypes returns log entries with one change each, in all the ways that cause an API event.
func entriesOfAllTypes() (entries []*fsm.Output) {
	moved, draining := pendingEntry, settledEntry
	moved.Reason, draining.Draining = placement.ReasonMoved, true
	failed, cut := placementChange("a", pendingEntry, placement.Entry{}), placed("a")
	failed.Cause, cut.Cut = fsm.CauseFail, &pendingEntry
	block := &fsm.BlockChange{}
	changes := []fsm.Change{
		placed("a"), removed("a"), failed, cut,
		placementChange("a", placement.Entry{}, moved),
		placementChange("a", pendingEntry, settledEntry),
		placementChange("a", pendingEntry, placement.Entry{}),
		placementChange("a", settledEntry, draining),
		{Type: fsm.MemberJoined, Member: owner},
		{Type: fsm.MemberChanged, Cause: fsm.CauseCordon, Member: owner},
		{Type: fsm.MemberChanged, Cause: fsm.CauseCordon, Member: &placement.Member{Cordoned: true}},
		{Type: fsm.SessionOpened}, {Type: fsm.SessionEnded},
		lockChange(fsm.LockQueued), lockChange(fsm.LockGranted), lockChange(fsm.LockReleased), lockChange(fsm.LockLost),
		{Type: fsm.KindChanged, Settings: &fsm.SettingsChange{}},
		{Type: fsm.BlockAdded, Block: block}, {Type: fsm.BlockRemoved, Block: block},
		{Type: fsm.RetryThrottled, Block: block, Failed: &placement.Failure{}},
	}
	for state := range memberTypes {
		m := &placement.Member{State: state}
		changes = append(changes, fsm.Change{Type: fsm.MemberChanged, Member: m}, fsm.Change{Type: fsm.MemberEnded, Member: m})
	}
	for _, c := range changes {
		entries = append(entries, &fsm.Output{Changes: []fsm.Change{c}})
	}
	completed := &fsm.Output{Barrier: uint64(len(entries)), Changes: []fsm.Change{{Type: fsm.RemovalsCompleted}}}
	return append(entries, completed, &fsm.Output{Started: true})
}

// A member's end removes its placements, which have no events of their own in the ring.
func TestWatch_WakesForPlacementsOfEndedMember(t *testing.T) {
	for _, eventType := range []apiv1.Event_Type{apiv1.Event_UNSETTLED, apiv1.Event_REMOVED} {
		filter, err := watchFilterOf(&apiv1.WatchRequest{Types: []apiv1.Event_Type{eventType}})
		if err != nil {
			t.Fatal(err)
		}
		if !filter.ringTypes().Has(events.MemberEnded) {
			t.Errorf("a watch of %v sleeps through the end of a member", eventType)
		}
	}
}
