package workload

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func addMember(e *snapshot.Editor, name string, inc placement.Incarnation) {
	e.Join(&placement.Member{ID: placement.MemberID(name), Incarnation: inc, Address: name + ":1", Kinds: []string{"cart"}, Weight: placement.WeightDefault, State: placement.MemberLive})
}

func addPlacement(e *snapshot.Editor, key string, inc placement.Incarnation, epoch placement.Epoch) {
	e.Seek(placement.Identity{Kind: "cart", Key: key})
	e.Put(placement.Entry{Phase: placement.Settled, Owner: inc, Epoch: epoch})
}

// buildState builds a state in which m1 has ended and its slot is reused, and applies change last. If
// restored is true, the state is encoded and decoded midway, which yields a different file.
func buildState(t *testing.T, restored bool, change func(*snapshot.Editor)) (file []byte, sum string) {
	t.Helper()
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetCluster(snapshot.Cluster{ID: "c", Seed: 7, Generation: 1, FeatureLevel: 1})
	must.Succeed(t, e.AddKind("cart"))
	for i := range placement.Incarnation(3) {
		addMember(e, fmt.Sprint("m", i+1), i+1)
	}
	for i := range 50 {
		addPlacement(e, fmt.Sprint(i), placement.Incarnation(i%3+1), placement.Epoch(i+1))
	}
	e.SetPosition(60, 1)
	e.End(1, placement.MemberExpired)
	e.SetBarrier(60)
	e.Collect(1000)
	v := e.Publish()
	if restored {
		var err error
		if v, err = snapshot.Decode(bytes.NewReader(encoded(t, v))); err != nil {
			t.Fatal(err)
		}
		e = snapshot.NewEditor(v)
	}
	addMember(e, "m1", 61)
	addPlacement(e, "0", 61, 62)
	e.SetPosition(63, 1)
	if change != nil {
		change(e)
	}
	file = encoded(t, e.Publish())
	v, err := snapshot.Decode(bytes.NewReader(file))
	must.Succeed(t, err)
	return file, contentHash(v)
}

func encoded(t *testing.T, v *snapshot.View) []byte {
	t.Helper()
	var b bytes.Buffer
	must.Succeed(t, v.Encode(&b))
	return b.Bytes()
}

// A server that loaded a snapshot numbers its slots differently from one that did not, but has the
// same content hash.
func TestContentHash_SameAfterRestore(t *testing.T) {
	live, want := buildState(t, false, nil)
	restored, got := buildState(t, true, nil)
	if bytes.Equal(live, restored) {
		t.Error("the files are equal, want them to differ for this test")
	}
	if got != want {
		t.Errorf("content hash = %s, want %s", got, want)
	}
}

// Every part of the state affects the content hash.
func TestContentHash_CoversWholeState(t *testing.T) {
	_, same := buildState(t, false, nil)
	sums := map[string]string{same: "nothing"}
	for name, change := range map[string]func(e *snapshot.Editor){
		"position": func(e *snapshot.Editor) { e.SetPosition(64, 1) },
		"term":     func(e *snapshot.Editor) { e.SetPosition(63, 2) },
		"time":     func(e *snapshot.Editor) { e.AdvanceTime(5) },
		"cluster": func(e *snapshot.Editor) {
			c := e.View().Cluster
			c.MaxReadLease = 1
			e.SetCluster(c)
		},
		"kind":     func(e *snapshot.Editor) { must.Succeed(t, e.AddKind("room")) },
		"settings": func(e *snapshot.Editor) { must.Succeed(t, e.SetKind("cart", placement.KindSettings{Attempts: 2})) },
		"server":   func(e *snapshot.Editor) { must.Succeed(t, e.PutServer(snapshot.Server{Name: "s1", Incarnation: "x"})) },
		"member":   func(e *snapshot.Editor) { addMember(e, "m9", 70) },
		"address": func(e *snapshot.Editor) {
			m := *e.Incarnation(2)
			m.Address = "elsewhere:1"
			e.SetMember(&m)
		},
		"end":   func(e *snapshot.Editor) { e.End(2, placement.MemberExpired) },
		"owner": func(e *snapshot.Editor) { addPlacement(e, "0", 2, 62) },
		"epoch": func(e *snapshot.Editor) { addPlacement(e, "0", 61, 63) },
		"removal": func(e *snapshot.Editor) {
			e.Seek(placement.Identity{Kind: "cart", Key: "1"})
			e.Put(placement.Entry{Phase: placement.Tombstone, Removed: 63})
		},
		"session":          func(e *snapshot.Editor) { e.OpenSession(placement.Session{ID: 5, TTL: 5e9, Holder: "h"}) },
		"holder":           func(e *snapshot.Editor) { e.OpenSession(placement.Session{ID: 5, TTL: 5e9, Holder: "i"}) },
		"claim":            func(e *snapshot.Editor) { addClaims(e, 1) },
		"place in a queue": func(e *snapshot.Editor) { addClaims(e, 2) },
		"block": func(e *snapshot.Editor) {
			must.Succeed(t, e.PutBlock(snapshot.Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "cart", Key: "9"}}}))
		},
		"reason": func(e *snapshot.Editor) {
			must.Succeed(t, e.PutBlock(snapshot.Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "cart", Key: "9"}}, Reason: "r"}))
		},
		"move": func(e *snapshot.Editor) {
			must.Succeed(t, e.PutMove(snapshot.Move{Identity: placement.Identity{Kind: "cart", Key: "9"}, To: "m2"}))
		},
		"crash": func(e *snapshot.Editor) {
			e.PutCrash(snapshot.Crash{Identity: placement.Identity{Kind: "cart", Key: "9"}, Count: 1, Last: 1})
		},
		"result": func(e *snapshot.Editor) { e.Remember(snapshot.Result{Request: snapshot.RequestID{1}, Index: 63}) },
	} {
		_, sum := buildState(t, false, change)
		if other, ok := sums[sum]; ok {
			t.Errorf("changing %s gives the same hash as changing %s", name, other)
		}
		sums[sum] = name
	}
}

// addClaims makes n sessions claim one lock.
func addClaims(e *snapshot.Editor, n placement.SessionID) {
	for id := range n {
		e.OpenSession(placement.Session{ID: id + 5, TTL: 5e9, Holder: "h"})
		e.AddClaim("nightly", 0, placement.Claim{Token: placement.Epoch(63 + id), Session: id + 5, Mode: placement.LockExclusive})
	}
	e.Grant("nightly")
}
