package lookupclient

import (
	"strings"
	"testing"
	"testing/synctest"
)

// stateName returns the state of a request, as the table in activation_turn.go names it.
func (s *turnState) stateName() string {
	switch {
	case s.next == nil:
		return "finished"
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
	events := map[string]func(*Activation, *request){
		"finish":       (*Activation).finish,
		"yieldToReady": (*Activation).yieldToReady,
		"yield":        func(a *Activation, r *request) { a.yieldTurn(r) },
		"markReady":    func(a *Activation, r *request) { a.markReady([]*heldTurn{(*heldTurn)(r)}) },
		"stop":         func(a *Activation, _ *request) { a.closeGate(ErrStopped) },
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
	} {
		synctest.Test(t, func(t *testing.T) {
			table := newJoinedTable(t, Kind{Serial: true})
			a := &Activation{Identity: hosted, kind: table.kinds[hosted.Kind]}
			a.scope.Lease = table.incarnation
			var requests [3]*request
			for i := range requests {
				requests[i] = newRequest(t.Context(), a, modeCall)
				if _, err := a.enqueue(requests[i]); err != nil {
					t.Fatal(err)
				}
				defer a.finish(requests[i])
			}
			for step := range strings.FieldsSeq(tt.steps) {
				name, event, _ := strings.Cut(step, ".")
				go events[event](a, requests[name[0]-'a'])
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
