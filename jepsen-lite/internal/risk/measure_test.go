package risk

import (
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

const second = int64(time.Second)

// withFault returns a history whose fault lasts from 10 s to 20 s.
func withFault(name, target string) *history.History {
	return &history.History{Last: 30 * second, Faults: []history.Timed[history.Fault]{
		{At: 10 * second, V: history.Fault{Fault: 1, Name: name, Targets: []string{target}}},
		{At: 20 * second, V: history.Fault{Fault: 1, Name: name, Ends: true}},
	}}
}

// call returns a witness's successful call in term 2, which takes a second.
func call(f history.F, server string, at int64) history.Op {
	return history.Op{
		Call:  history.Call{F: f, Identity: "room/1", Server: server, Client: WitnessPrefix + "1"},
		Begin: at * second, End: (at + 1) * second, Outcome: history.OutcomeOK,
		Answer: history.Answer{Phase: history.Settled, Read: &history.Proof{Term: 2}},
	}
}

// checkConditions verifies that a history reaches its goal, and does not after any one of the changes.
func checkConditions(t *testing.T, build func() *history.History, changes map[string]func(*history.History)) {
	t.Helper()
	if e := &Measure(build())[0]; !e.Reached() {
		t.Fatalf("got %v, want the goal", e)
	}
	changes["healed too early"] = func(h *history.History) { h.Faults[1].At = 14 * second }
	for name, change := range changes {
		h := build()
		change(h)
		if e := &Measure(h)[0]; e.Reached() {
			t.Errorf("%s: got %v, want a miss", name, e)
		}
	}
}

func TestMeasure_ExpiredLookup(t *testing.T) {
	checkConditions(t, func() *history.History {
		h := withFault("cut follower", "s1")
		h.Servers = []history.Timed[history.Server]{{At: 9 * second, V: history.Server{Name: "s1", LeaseUntil: 12 * second}}}
		h.Ops = []history.Op{call(history.Lookup, "s1", 5), call(history.Remove, "s2", 11), call(history.Lookup, "s1", 15)}
		return h
	}, map[string]func(*history.History){
		"the lease lasts":     func(h *history.History) { h.Servers[0].V.LeaseUntil = 16 * second },
		"unknown placement":   func(h *history.History) { h.Ops = h.Ops[1:] },
		"failed removal":      func(h *history.History) { h.Ops[1].Outcome = history.OutcomeUnknown },
		"removal in progress": func(h *history.History) { h.Ops[1].End = 16 * second },
		"another server":      func(h *history.History) { h.Ops[2].Server = "s2" },
		"a remote caller":     func(h *history.History) { h.Ops[2].Client = "c1" },
	})
}

func TestMeasure_DeposedLookup(t *testing.T) {
	checkConditions(t, func() *history.History {
		h := withFault("lag-cut leader", "s1")
		leads := history.Server{Name: "s1", Role: "leader", Term: 1}
		h.Servers = []history.Timed[history.Server]{{At: 11 * second, V: leads}, {At: 16 * second, V: leads}}
		h.Ops = []history.Op{call(history.Place, "s2", 12), call(history.Lookup, "s1", 15)}
		return h
	}, map[string]func(*history.History){
		"stepped down":  func(h *history.History) { h.Servers[1].V.Role = "follower" },
		"elected again": func(h *history.History) { h.Servers[1].V.Term = 3 },
		"no successor":  func(h *history.History) { h.Ops[0].Answer.Read.Term = 1 },
	})
}

func TestMeasure_Handover(t *testing.T) {
	for _, tt := range []struct{ fault, resource, holder, successor string }{
		{"cut member", "room/kept-m1", "m1", "m2"},
		{"pause locker", "kept-l1", "l1.4", "l2.4"},
	} {
		checkConditions(t, func() *history.History {
			h := withFault(tt.fault, ProcessOf(tt.holder))
			h.Writes = []history.Timed[history.Write]{
				{At: 9 * second, V: history.Write{Resource: tt.resource, Writer: tt.holder, Token: 1}},
				{At: 15 * second, V: history.Write{Resource: tt.resource, Writer: tt.successor, Token: 2}},
			}
			return h
		}, map[string]func(*history.History){
			"the same holder": func(h *history.History) { h.Writes[1].V.Writer = tt.holder },
			"another target":  func(h *history.History) { h.Faults[0].V.Targets[0] = "m3" },
			"possibly released before": func(h *history.History) {
				h.Writes[0].V.Resource += "-not"
				h.Writes[1].V.Resource += "-not"
			},
		})
	}
}
