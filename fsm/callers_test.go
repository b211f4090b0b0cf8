package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func (a *applier) reachCallerLevel() *applier {
	a.announce("s1", CallerLevel)
	a.one(Command{Body: &SetFeatureLevel{CallerLevel}})
	return a
}

// as applies a command of a caller, with a request ID unless that is zero, and checks its verdict.
func (a *applier) as(caller string, request byte, body Body, want placement.Verdict) Result {
	a.t.Helper()
	r := a.one(Command{Caller: caller, Request: snapshot.RequestID{request}, Body: body})
	if r.Verdict != want {
		a.t.Fatalf("%T of %q: %v, want %v", body, caller, r.Verdict, want)
	}
	return r
}

func anySession() Body { return &OpenSession{placement.Session{TTL: time.Second, Holder: "h"}} }

func joinM1() Body {
	return &Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}
}

func acquireIn(s placement.SessionID, name string) Body {
	return &AcquireLock{Name: name, Session: s, Mode: placement.LockExclusive}
}

func TestCaller_BeforeItsLevel(t *testing.T) {
	a := newApplier(t)
	a.as("ann", 0, anySession(), placement.LevelNotReached)
	s := a.as("", 1, anySession(), placement.Done).Session
	a.as("", 0, joinM1(), placement.Done)
	a.reachCallerLevel()

	if r := a.as("ann", 1, anySession(), placement.Done); !r.Remembered || r.Session != s {
		t.Errorf("retry after the level was raised: got %+v, want the retained session", r)
	}
	a.as("bob", 0, acquireIn(s, "job"), placement.Done)
	a.as("ann", 0, &ReleaseLock{Name: "job", Session: s, Cancels: snapshot.RequestID{2}}, placement.Done)
	a.as("", 2, acquireIn(s, "job"), placement.RequestReused) // encoded before the level was raised
	a.as("ann", 2, acquireIn(s, "job"), placement.RequestReused)
	a.as("bob", 0, joinM1(), placement.Done)
}

func TestCaller_ForeignSession(t *testing.T) {
	a := newApplier(t).reachCallerLevel()
	s := a.as("ann", 1, anySession(), placement.Done).Session
	a.as("ann", 2, acquireIn(s, "job"), placement.Done)
	restored, err := Restore(recode(t, a.m.Publish()), "D", 0, true)
	if err != nil {
		t.Fatal(err)
	}
	a.m = New(restored)
	for _, body := range []Body{
		acquireIn(s, "job"), acquireIn(s, "other"), &CloseSession{s}, &ReleaseLock{Name: "job", Session: s},
		&ReleaseLock{Name: "other", Session: s, Cancels: snapshot.RequestID{3}},
	} {
		// The same entry without the command must give the same state.
		idle := New(a.m.Publish())
		r := a.one(Command{Caller: "bob", Request: snapshot.RequestID{2}, Since: 1, Again: true, Body: body})
		v := a.m.Publish()
		if _, err := idle.Apply(v.Index, v.Term, AppendEntry(nil, Batch{Term: v.Term, Barrier: v.Barrier, Time: v.Time}, nil)); err != nil {
			t.Fatal(err)
		}
		if same := v.Digest() == idle.Publish().Digest(); r.Verdict != placement.Denied || !same {
			t.Errorf("%+v: got %v, state unchanged = %v; want Denied and true", body, r.Verdict, same)
		}
	}
	a.as("bob", 0, &BreakLock{Name: "job"}, placement.Done)
	a.as("ann", 0, &ReleaseLock{Name: "job", Session: s}, placement.Done)
	a.as("", 0, &CloseSession{s}, placement.Done)
}

func TestCaller_OwnRequestIDs(t *testing.T) {
	a := newApplier(t).reachCallerLevel()
	ann := a.as("ann", 1, anySession(), placement.Done).Session
	bob := a.as("bob", 1, anySession(), placement.Done).Session
	if ann == bob {
		t.Fatal("a replayed request ID returned the session of another caller")
	}
	a.as("bob", 0, &ReleaseLock{Name: "job", Session: bob, Cancels: snapshot.RequestID{2}}, placement.LockNotFound)
	unowned := a.as("", 0, anySession(), placement.Done).Session
	a.as("bob", 0, &ReleaseLock{Name: "job", Session: unowned, Cancels: snapshot.RequestID{2}}, placement.LockNotFound)
	a.m = New(recode(t, a.m.Publish()))
	a.as("bob", 2, acquireIn(bob, "job"), placement.RequestReused)
	a.as("ann", 2, acquireIn(ann, "job"), placement.Done)
	if r := a.as("ann", 1, anySession(), placement.Done); r.Session != ann {
		t.Errorf("a retry opened session %d, want %d", r.Session, ann)
	}
}

func TestCaller_MemberName(t *testing.T) {
	a := newApplier(t).reachCallerLevel()
	first := a.as("ann", 1, joinM1(), placement.Done).Incarnation
	a.as("bob", 1, joinM1(), placement.Denied)
	second := a.as("ann", 0, joinM1(), placement.Done).Incarnation
	a.as("ann", 0, &Leave{second}, placement.Done)
	a.m = New(recode(t, a.m.Publish()))
	if r := a.as("bob", 0, joinM1(), placement.Denied); r.Owner.Incarnation != first {
		t.Errorf("the name is held by %+v, want the superseded incarnation", r.Owner)
	}
	a.as("operator", 0, &Expire{first}, placement.Done)
	a.as("bob", 0, joinM1(), placement.Done)
	a.as("ann", 0, joinM1(), placement.Denied)
}

func TestCaller_Invalid(t *testing.T) {
	a := newApplier(t).reachCallerLevel()
	a.as(strings.Repeat("x", placement.CallerBytesMax), 0, anySession(), placement.Done)
	for _, name := range []string{"a\nb", strings.Repeat("x", placement.CallerBytesMax+1)} {
		if _, err := Encode(Command{Caller: name, Body: anySession()}); err == nil {
			t.Errorf("Encode accepted the caller %q, want an error", name)
		}
		b, _ := Encode(Command{Body: anySession()})
		a.index++
		out, err := a.m.Apply(a.index, 1, AppendEntry(nil, Batch{Term: 1}, [][]byte{appendText(b, 4, name)}))
		if err != nil || out.Results[0].Verdict != placement.Invalid {
			t.Errorf("caller %q in the log: got %+v, %v; want Invalid", name, out, err)
		}
	}
}

func TestCaller_Stored(t *testing.T) {
	a := newApplier(t).reachCallerLevel()
	a.as("ann", 4, &Block{Subject: snapshot.Subject{Member: "m2"}, By: "note"}, placement.Done)
	if b, _ := recode(t, a.m.Publish()).Block(snapshot.Subject{Member: "m2"}); b.Caller != "ann" || b.By != "note" {
		t.Errorf("got block %+v, want caller ann and By note", b)
	}

	a.all([]Command{
		{Caller: "ann", Request: snapshot.RequestID{1}, Body: anySession()},
		{Caller: "bob", Request: snapshot.RequestID{1}, Body: anySession()},
	})
	if n := recode(t, a.m.Publish()).SessionCount(); n != 2 {
		t.Errorf("one request ID of two callers: %d sessions, want 2", n)
	}
}
