package events

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// viewAt returns an empty view at a log index.
func viewAt(index uint64) *snapshot.View {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(index, 1)
	return e.Publish()
}

// words formats events, including their details.
func words(events []Event) (list []string) {
	for _, e := range events {
		line := fmt.Sprintf("%d.%d %v", e.Index, e.Position, e.Type)
		for _, word := range []string{e.Identity.Key, string(e.Member)} {
			if word != "" {
				line += " " + word
			}
		}
		if e.Was != placement.Absent {
			line += fmt.Sprintf(", was %v", e.Was)
		}
		if d := e.Detail; d != nil {
			switch e.Type {
			case LeaderChanged:
				line += fmt.Sprintf(" %s in term %d", d.Server, d.Term)
			case RemovalsCompleted:
				line += fmt.Sprintf(" from %d to %d", d.From, d.To)
			case MemberEnded:
				line += fmt.Sprintf(" owned %d", d.Owned)
			case BlockAdded, BlockRemoved:
				line += fmt.Sprintf(" %s asks back %d", d.Block.Member, d.Block.Placements)
			case RetryThrottled:
				line += fmt.Sprintf(" after %d, the last %v under %d.%d, until %d", d.Block.Crashes, e.Failure, e.Epoch.Offset(), e.Epoch.Place(), d.Block.Until)
			case KindChanged:
				line += " " + e.Identity.Kind
			case LockGranted, LockQueued, LockReleased, LockLost:
				line += " " + d.Lock.Name
			case MemberJoined, MemberChanged:
				line += fmt.Sprintf(" %v", d.Member.State)
			}
		}
		list = append(list, line)
	}
	return list
}

// readAll reads all events after a log index, size at a time.
func readAll(t *testing.T, r *Ring, after uint64, size int) []Event {
	t.Helper()
	at, ok := r.After(after)
	if !ok {
		t.Fatalf("After(%d) reports lost events", after)
	}
	var all []Event
	for buf := make([]Event, size); ; {
		n, through, ok := r.Read(at, buf)
		if !ok {
			t.Fatal("Read reports lost events")
		}
		if n == 0 {
			if _, last := r.Span(); through != last {
				t.Errorf("Read at the end: through = %d, want %d", through, last)
			}
			return all
		}
		all = append(all, buf[:n]...)
		last := buf[n-1].Index
		if next, more := r.get(min(uint64(at)+uint64(n), r.next-1)), uint64(at)+uint64(n) < r.next; more && through != next.Index-1 || through < last && !(more && next.Index == last) {
			t.Errorf("Read up to an event of index %d: through = %d, want the last index that was read completely", last, through)
		}
		at += Reading(n)
	}
}

// Every change produces an event with its details, and reads of any size return the same events.
func TestRing_ReadAllEventTypes(t *testing.T) {
	m := newMachine(t)
	a := m.join("a")
	r := m.do(&fsm.Place{Identity: cart}, &fsm.Place{Identity: placement.Identity{Kind: "cart", Key: "2"}}, &fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}})
	m.do(&fsm.Confirm{Identity: cart, Incarnation: a, Epoch: r[0].Entry.Epoch})
	m.do(&fsm.Place{Identity: placement.Identity{Kind: "cart", Key: "3"}})
	m.do(&fsm.Release{Identity: cart, Incarnation: a, Epoch: r[0].Entry.Epoch})
	m.complete()
	s := m.do(&fsm.OpenSession{Session: placement.Session{TTL: 1e9, Holder: "x"}})[0].Session
	m.do(&fsm.AcquireLock{Name: "l", Session: s, Mode: placement.LockExclusive}, &fsm.Drain{Incarnation: a})
	m.do(&fsm.Block{Subject: snapshot.Subject{Member: "a"}})
	m.do(&fsm.Unblock{Subject: snapshot.Subject{Member: "a"}})
	m.do(&fsm.Expire{Incarnation: a}, &fsm.CloseSession{Session: s})
	m.complete()
	want := []string{
		"1.0 leader changed s1 in term 1", "2.0 member joined a live", "3.0 placed 1 a", "3.1 placed 2 a", "3.2 kind changed cart",
		"4.0 settled 1 a", "5.0 placed 3 a", "6.0 removed 1 a, was settled", "7.0 removals completed from 0 to 6", "8.0 session opened",
		"9.0 lock granted l", "9.1 member changed a draining", "10.0 block added a asks back 2", "10.0 member changed a blocked",
		"11.0 block removed a asks back 0", "12.0 member ended a owned 2",
		"12.1 lock released l", "12.1 session ended", "13.0 removals completed from 6 to 12",
	}
	for _, size := range []int{1, 3, 100} {
		if got := words(readAll(t, m.ring, 0, size)); !slices.Equal(got, want) {
			t.Fatalf("reading %d at a time: got\n%s\nwant\n%s", size, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	all := readAll(t, m.ring, 0, 100)
	if all[2].Now != placement.Pending || all[6].Now != placement.Settled {
		t.Errorf("placed: %v, then %v; want pending, then settled", all[2].Now, all[6].Now)
	}
	for i := range want {
		from := all[i].Index
		if got := words(readAll(t, m.ring, from, 4)); !slices.Equal(got, want[len(want)-len(got):]) || len(got) > 0 && all[len(want)-len(got)].Index <= from || len(got) < len(want) && all[len(want)-len(got)-1].Index > from {
			t.Errorf("after index %d: got %q, want exactly the later events", from, got)
		}
	}
	var owned []string
	at, _ := m.ring.After(11)
	if _, whole := m.ring.View(at).ScanEnded(a, 0, 1<<30, func(id placement.Identity, e placement.Entry) bool {
		owned = append(owned, fmt.Sprint(id, e.Phase))
		return true
	}); !whole || len(owned) != 2 {
		t.Errorf("ScanEnded found %q, want 2 placements", owned)
	}
}

// A crash that triggers throttling produces three events: the failure, the block, and
// RetryThrottled with the crashed placement. So does a crash that extends the backoff. The
// identity's history has only the failures.
func TestRing_ReadRetryThrottled(t *testing.T) {
	m := newMachine(t)
	a := m.join("a")
	boom := placement.Failure{Code: placement.FailureActivation, Text: "boom"}
	for range placement.CrashesFree + 1 {
		e := m.do(&fsm.Place{Identity: cart})[0].Entry
		m.do(&fsm.Fail{Identity: cart, Epoch: e.Epoch, Failure: boom})
	}
	e := m.do(&fsm.Place{Identity: cart})[0].Entry // the block expires a second later
	m.do(&fsm.Confirm{Identity: cart, Incarnation: a, Epoch: e.Epoch})
	m.do(&fsm.Place{Identity: placement.Identity{Kind: "cart", Key: "2"}}, &fsm.Release{
		Identity: cart, Incarnation: a, Epoch: e.Epoch, Failure: placement.Failure{Code: placement.FailureCrash, Text: "bang"},
	})
	m.do(&fsm.Place{Identity: cart}) // rejected, without an event
	want := []string{
		"8.0 failed 1 a, was pending", "8.0 block added  asks back 0", "8.0 retry throttled 1 a after 3, the last failed: boom under 7.0, until 9000",
		"9.0 block removed  asks back 0", "9.0 placed 1 a", "10.0 settled 1 a", "11.0 placed 2 a",
		"11.1 removed 1 a, was settled", "11.1 block added  asks back 0", "11.1 retry throttled 1 a after 4, the last crashed: bang under 9.0, until 13000",
	}
	list := readAll(t, m.ring, 7, 10)
	if got := words(list); !slices.Equal(got, want) {
		t.Errorf("got events\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if c := list[2]; c.Identity != cart || c.Incarnation != a || c.Cause != fsm.CauseFail || c.Request == (snapshot.RequestID{}) || c.Time != 8000 {
		t.Errorf("got %+v, want the crashed placement with its cause, request and time", c)
	}
	for _, e := range m.ring.History(cart, 100, m.index).Events {
		if e.Type == RetryThrottled || e.Type == BlockAdded {
			t.Errorf("the history has a %v event, want only the failures", e.Type)
		}
	}
}

// Read reports lost events if the cursor was overtaken by eviction or predates a snapshot.
func TestRing_ReadReportsLoss(t *testing.T) {
	r := &Ring{}
	at, ok := r.After(0)
	if !ok {
		t.Fatal("After(0) on an empty ring reports lost events")
	}
	buf := make([]Event, 10)
	for i := range uint64(EventsMax) {
		fill(r, i+1, "a")
	}
	if n, through, ok := r.Read(at, buf); n != 10 || through != 10 || !ok {
		t.Fatalf("Read = %d, %d, %t; want 10, 10, true", n, through, ok)
	}
	fill(r, EventsMax+1, "a")
	if _, _, ok := r.Read(at, buf); ok {
		t.Error("Read at an evicted event succeeded, want a loss")
	}
	if _, ok := r.After(0); ok {
		t.Error("After(0) succeeded after an eviction, want a loss")
	}
	if _, ok := r.After(1); !ok {
		t.Error("After(1) reports a loss, want the retained events")
	}
	at, _ = r.After(1 << 40)
	if n, through, ok := r.Read(at, buf); n != 0 || through != EventsMax+1 || !ok {
		t.Errorf("Read at the end = %d, %d, %t; want 0, EventsMax+1, true", n, through, ok)
	}
	r.Begin(viewAt(1 << 30))
	if _, _, ok := r.Read(at, buf); ok {
		t.Error("Read at a cursor from before the snapshot succeeded, want a loss")
	}
	if _, ok := r.After(1<<30 - 1); ok {
		t.Error("After an index before the snapshot succeeded, want a loss")
	}
	at, ok = r.After(1 << 30)
	if !ok {
		t.Error("After the snapshot's index reports a loss")
	}
	fill(r, 1<<30+1, "b")
	if n, through, ok := r.Read(at, buf); n != 1 || through != 1<<30+1 || !ok || buf[0].Identity.Key != "b" {
		t.Errorf("Read after the snapshot = %d, %d, %t; want 1, 1<<30+1, true", n, through, ok)
	}
	if after, last := r.Span(); after != 1<<30 || last != 1<<30+1 {
		t.Errorf("Span = %d, %d; want 1<<30, 1<<30+1", after, last)
	}
}

// The ring retains only the views of the most recent member ends, and none whose event was evicted.
func TestRing_ViewsAreBounded(t *testing.T) {
	m := newMachine(t)
	for i := range ViewsMax + 5 {
		inc := m.join(fmt.Sprint("m", i))
		m.do(&fsm.Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}})
		m.do(&fsm.Expire{Incarnation: inc})
		m.complete()
	}
	var with []bool
	for i, e := range readAll(t, m.ring, 0, 1000) {
		view := m.ring.View(Reading(i))
		if e.Type != MemberEnded && view != nil {
			t.Errorf("a %v event has a view, want views only for member ends", e.Type)
		}
		if e.Type == MemberEnded {
			with = append(with, view != nil)
			if e.Detail.Owned != 1 || view != nil && view.Index != e.Index {
				t.Errorf("the end of %v at index %d owned %d, want 1 and the view of that index", e.Member, e.Index, e.Detail.Owned)
			}
		}
	}
	if !slices.Equal(with[:5], make([]bool, 5)) || slices.Contains(with[5:], false) {
		t.Errorf("ends with a view: %v, want all but the first five", with)
	}
	for i := range uint64(EventsMax) {
		fill(m.ring, 1000+i, "a")
	}
	if len(m.ring.views) != 0 {
		t.Errorf("%d views of evicted events remain, want 0", len(m.ring.views))
	}
	for i := range m.ring.slabs {
		if s := m.ring.slabs[i].Load(); s != nil && s.first+slabEvents <= m.ring.first {
			t.Fatalf("the slab from event %d is kept, want none before event %d", s.first, m.ring.first)
		}
	}
}

// Members that end in the same log entry, as after a rack failure, share one view.
func TestRing_EndsShareOneView(t *testing.T) {
	m := newMachine(t)
	var ends []fsm.Body
	for i := range 3 * ViewsMax {
		ends = append(ends, &fsm.Expire{Incarnation: m.join(fmt.Sprint("m", i))})
		m.do(&fsm.Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}})
	}
	m.do(ends...)
	found := 0
	for i, e := range readAll(t, m.ring, 0, 1000) {
		if e.Type != MemberEnded || e.Detail.Owned == 0 {
			continue
		}
		found++
		if m.ring.View(Reading(i)) == nil {
			t.Errorf("the end of %s has no view", e.Member)
		}
	}
	if found <= ViewsMax || len(m.ring.views) != 1 {
		t.Errorf("got %d ended owners and %d views, want more than ViewsMax and 1", found, len(m.ring.views))
	}
}

// Adding events wakes all waiting readers and never blocks.
func TestRing_AnnounceWakesReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Ring{}
		ctx, cancel := context.WithCancel(t.Context())
		go r.Announce(ctx)
		woken := make(chan int, 10)
		for i := range 3 {
			go func() {
				changed, unsubscribe := r.Subscribe(AllTypes)
				defer unsubscribe()
				for at := (Reading(0)); ; {
					n, _, ok := r.Read(at, make([]Event, 10))
					at += Reading(n)
					if n > 0 || !ok {
						woken <- i
						continue
					}
					select {
					case <-changed:
					case <-ctx.Done():
						return
					}
				}
			}()
		}
		for i := range uint64(5) {
			synctest.Wait()
			fill(r, i+1, "a")
			synctest.Wait()
			if len(woken) != 3 {
				t.Fatalf("event %d woke %d readers, want 3", i, len(woken))
			}
			for range 3 {
				<-woken
			}
		}
		cancel()
		synctest.Wait()
		if groups := len(r.notifier.subscribers); groups != 0 {
			t.Errorf("got %d groups of subscribers after all have canceled, want 0", groups)
		}
		fill(r, 10, "a") // no reader is waiting
		fill(r, 11, "a")
	})
}
