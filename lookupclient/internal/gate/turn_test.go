package gate

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

// stateName returns the state of a request, as the table in the package comment names it.
func (s *turnState) stateName() string {
	switch {
	case s.next == nil:
		return "finished"
	case s.isParked:
		return "parked"
	case s.turn == nil:
		return "running"
	case s.isReady:
		return "ready"
	case s.hasYielded:
		return "yielded"
	}
	return "queued"
}

// Each case begins with the requests a, b and c, which have arrived in that order.
func TestTurn_Transitions(t *testing.T) {
	events := map[string]func(*Request){
		"finish":       (*Request).Finish,
		"yieldToReady": (*Request).yieldToReady,
		"yield":        func(r *Request) { r.yield() },
		"markReady":    func(r *Request) { r.Turn().PassOn([]*Turn{r.Turn()}) },
		"park":         (*Request).park,
		"unpark":       (*Request).unpark,
		"stop":         func(r *Request) { r.gate.Close(errStop) },
	}
	for _, tt := range []struct{ steps, want string }{
		{"", "running queued queued"},
		{"a.finish", "finished running queued"},
		{"b.finish", "running finished queued"},
		{"a.stop", "running finished finished"},
		{"a.yield", "yielded running queued"},
		{"a.yield b.finish", "yielded finished running"},
		{"a.yield b.finish c.finish", "running finished finished"},
		{"a.yield b.yield c.yield", "running yielded yielded"},
		{"a.yield b.stop", "yielded running finished"},
		{"a.yield a.finish", "finished running queued"},
		{"a.yield a.markReady", "ready running queued"},
		{"a.yield a.markReady b.finish", "running finished queued"},
		{"a.yield a.markReady b.yieldToReady", "running ready queued"},
		{"a.yield a.markReady b.stop", "ready running finished"},
		{"a.yield a.markReady a.finish", "finished running queued"},
		{"a.yieldToReady", "running queued queued"},
		{"a.park", "parked running queued"},
		{"b.park", "running queued queued"},
		{"a.park a.unpark", "yielded running queued"},
		{"a.park b.finish c.finish a.unpark", "running finished finished"},
		{"a.park a.unpark b.stop", "yielded running finished"},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := newOwner(t)
			var requests [3]*Request
			for i := range requests {
				requests[i] = o.request(Call)
				if _, err := requests[i].enqueue(); err != nil {
					t.Fatal(err)
				}
				defer requests[i].Finish()
			}
			for step := range strings.FieldsSeq(tt.steps) {
				name, event, _ := strings.Cut(step, ".")
				go events[event](requests[name[0]-'a'])
				synctest.Wait()
			}
			var states []string
			for _, r := range requests {
				states = append(states, r.stateName())
			}
			if got := strings.Join(states, " "); got != tt.want {
				t.Errorf("after %q: got %s, want %s", tt.steps, got, tt.want)
			}
		})
	}
}

// The write of a shares the turn with b, unless a must keep its turn.
func TestTurn_Share(t *testing.T) {
	for _, tt := range []struct {
		name   string
		before func(*owner)
		parent func(*testing.T) context.Context
		want   string
	}{
		{name: "plain", want: "b write"},
		{name: "after a wake", before: func(o *owner) { o.gate.RecordWake() }, want: "write b"},
		{name: "called from another turn", want: "write b", parent: func(t *testing.T) context.Context {
			return newOwner(t).admit(Call)
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, parent := newOwner(t), t.Context()
			if tt.parent != nil {
				parent = tt.parent(t)
			}
			a := NewRequest(parent, o, Spec{})
			wantErr(t, a.Admit(), nil)
			var order []string
			go func() {
				b := o.admit(Call)
				order = append(order, "b")
				b.Finish()
			}()
			synctest.Wait()
			if tt.before != nil {
				tt.before(o)
			}
			a.Turn().Share(false, func(bool) bool {
				order = append(order, "write")
				return true
			})
			a.Finish()
			synctest.Wait()
			if got := strings.Join(order, " "); got != tt.want {
				t.Errorf("%s: got the order %q, want %q", tt.name, got, tt.want)
			}
		})
	}
}

func TestGate_IsBesideTurns(t *testing.T) {
	o := newOwner(t)
	job, subscriber := o.admit(Job), o.admit(Subscriber)
	parked := o.admit(Call)
	parked.Turn().Park()
	write := NewRequest(job, o, Spec{Class: JobWrite})
	wantErr(t, write.Admit(), nil)
	for name, tt := range map[string]struct {
		ctx  context.Context
		want bool
	}{
		"a job":               {job, true},
		"a parked handler":    {parked, true},
		"a job's write":       {write, false},
		"a subscriber":        {subscriber, false},
		"another gate's job":  {newOwner(t).admit(Job), false},
		"an unrelated caller": {t.Context(), false},
	} {
		if got := o.gate.IsBesideTurns(tt.ctx); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
