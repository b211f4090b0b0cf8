package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// The placements of an ended member can be found even if its entry was applied together with
// entries that discard them and place them elsewhere.
func TestMachine_KeepsViewOfEndedMember(t *testing.T) {
	m := newMachine(func(err error) { t.Fatal(err) }, fsm.FeatureLevel)
	index := uint64(0)
	log := func(data []byte) *raft.Log {
		index++
		return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data}
	}
	entry := func(barrier uint64, bodies ...fsm.Body) *raft.Log {
		var commands [][]byte
		for _, b := range bodies {
			c, err := fsm.Encode(fsm.Command{Body: b})
			if err != nil {
				t.Fatal(err)
			}
			commands = append(commands, c)
		}
		return log(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: barrier}, commands))
	}
	join := func(name string) *fsm.Join {
		return &fsm.Join{Member: placement.Member{ID: placement.MemberID(name), Address: "h:1", Kinds: []string{"cart"}}}
	}
	m.ApplyBatch([]*raft.Log{log(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "C", Seed: 1})), entry(0, join("a"))})
	a := m.view.Load().Roster.Find("a").Incarnation
	var places, again []fsm.Body
	for i := range 100 {
		id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
		places, again = append(places, &fsm.Place{Identity: id}), append(again, &fsm.Place{Identity: id})
	}
	m.ApplyBatch([]*raft.Log{
		entry(0, places...), entry(0, join("b")), entry(0, &fsm.Expire{Incarnation: a}), entry(5, again...), entry(6), entry(7),
	})
	at, ok := m.events.After(4)
	var one [1]events.Event
	if n, _, read := m.events.Read(at, one[:]); !ok || !read || n != 1 || one[0].Type != events.MemberEnded || one[0].Detail.Owned != 100 {
		t.Fatalf("got event %+v after index 4, want the end of a member that owned 100", one[0])
	}
	n := 0
	if v := m.events.View(at); v == nil || v.Index != 5 {
		t.Fatalf("got view %v, want that of index 5", v)
	}
	m.events.View(at).ScanEnded(a, 0, 1<<30, func(placement.Identity, placement.Entry) bool { n++; return true })
	if n != 100 {
		t.Errorf("ScanEnded found %d placements, want 100", n)
	}
	if v := m.view.Load(); v.Index != index || v.Owned(a) != 0 {
		t.Errorf("the newest view has index %d and a owns %d, want %d and 0", v.Index, v.Owned(a), index)
	}
}

// A timed machine reports when each entry was started and published, and otherwise returns the same
// results.
func TestMachine_RecordsTimes(t *testing.T) {
	m := newMachine(func(err error) { t.Fatal(err) }, fsm.FeatureLevel)
	m.timed = true
	var logs []*raft.Log
	for i := range uint64(3) {
		data := fsm.AppendEntry(nil, fsm.Batch{Term: 1}, nil)
		if i == 0 {
			data = fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "C", Seed: 1})
		}
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Type: raft.LogCommand, Data: data})
	}
	logs = append(logs, &raft.Log{Index: 4, Term: 1, Type: raft.LogNoop})
	before := time.Now()
	responses := m.ApplyBatch(logs)
	at := before
	for i, r := range responses[:3] {
		out, err := outputOf(r)
		timed, ok := r.(*timedOutput)
		if err != nil || out.Index != uint64(i+1) || !ok {
			t.Fatalf("entry %d: got %v, %v; want a timedOutput of that index", i, r, err)
		}
		if timed.began.Before(at) || !timed.published.After(timed.began) || timed.published.After(time.Now()) {
			t.Errorf("entry %d: started at %v and published at %v, want times in log order", i, timed.began.Sub(before), timed.published.Sub(before))
		}
		at = timed.began
	}
	if responses[3] != nil {
		t.Errorf("a no-op entry got the response %v, want nil", responses[3])
	}
}

// A snapshot that only a newer version can read stops the server. If it counted as corrupt, the
// leader would resend it forever.
func TestMachine_StopsOnNewerSnapshot(t *testing.T) {
	var stopped error
	m := newMachine(func(err error) { stopped = err }, fsm.FeatureLevel)
	var b bytes.Buffer
	if err := snapshot.Empty().Encode(&b); err != nil {
		t.Fatal(err)
	}
	b.Bytes()[len("BERTHSNP")]++ // the format version
	if err := m.Restore(io.NopCloser(&b)); !errors.Is(err, fsm.ErrFeatureLevel) || !errors.Is(stopped, fsm.ErrFeatureLevel) {
		t.Errorf("newer snapshot: got %v and stop %v, want ErrFeatureLevel for both", err, stopped)
	}
	stopped = nil
	if err := m.Restore(io.NopCloser(strings.NewReader("corrupted in flight"))); err == nil || stopped != nil {
		t.Errorf("corrupt snapshot: got %v and stop %v, want an error and no stop", err, stopped)
	}
}
