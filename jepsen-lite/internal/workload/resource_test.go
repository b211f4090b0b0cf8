package workload

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// recorder returns an in-memory recorder and a function that loads the history so far.
func recorder(t *testing.T) (*history.Recorder, func() *history.History) {
	t.Helper()
	var b bytes.Buffer
	r := history.NewRecorder(&b, history.Clock(history.Now()))
	r.Record(history.Event{Run: &history.Run{Format: history.Format, Scenario: "test"}})
	return r, func() *history.History {
		t.Helper()
		must.Succeed(t, r.Close())
		h, err := history.Load(&b, history.Limits{})
		must.Succeed(t, err)
		return h
	}
}

func TestResource_RejectsOlderToken(t *testing.T) {
	rec, done := recorder(t)
	path := filepath.Join(t.TempDir(), "resource")
	r, err := ListenResource(path, rec, false)
	must.Succeed(t, err)
	a, b := NewWriter(path), NewWriter(path)
	for _, x := range []struct {
		w        *Writer
		who      string
		resource string
		token    uint64
		want     bool
	}{{a, "a", "room/1", 5, true}, {a, "a", "room/1", 5, true}, {b, "b", "room/1", 7, true}, {a, "a", "room/1", 5, false}, {a, "a", "room/2", 5, true}} {
		if got, err := x.w.Write(x.resource, x.who, x.token); err != nil || got != x.want {
			t.Errorf("%s writes %s with token %d: accepted %t (%v), want %t", x.who, x.resource, x.token, got, err, x.want)
		}
	}
	if one, two := r.Turns("room/1"), r.Turns("room/2"); one != 2 || two != 1 {
		t.Errorf("%d and %d owners have written, want 2 and 1", one, two)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if _, err := a.Write("room/1", "a", 9); err == nil {
		t.Error("Write to a closed resource succeeded, want an error")
	}
	if h := done(); len(h.Writes) != 5 || h.Writes[3].V.Accepted || !h.Writes[2].V.Accepted {
		t.Errorf("writes = %+v, want five, the third accepted and the fourth rejected", h.Writes)
	}
}

func TestResource_UnfencedAcceptsOlderToken(t *testing.T) {
	rec, done := recorder(t)
	path := filepath.Join(t.TempDir(), "resource")
	r, err := ListenResource(path, rec, true)
	must.Succeed(t, err)
	w := NewWriter(path)
	for _, token := range []uint64{7, 5} {
		if accepted, err := w.Write("gate", "a", token); err != nil || !accepted {
			t.Errorf("Write with token %d = %t, %v; want it accepted", token, accepted, err)
		}
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if h := done(); len(h.Writes) != 2 || !h.Writes[1].V.Accepted || r.Turns("gate") != 1 {
		t.Errorf("writes = %+v, want two accepted and one token increase", h.Writes)
	}
}
