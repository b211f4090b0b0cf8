package leader

import "testing"

// The driver learns of a change after the view has it. A member can join and die in between.
func TestExpireStopped_BeforeDriverSeesJoin(t *testing.T) {
	s, d := begun(t, nil)
	inc := s.join("a")
	if waitsFor := d.Takeovers.ExpireStopped(inc, Successor); waitsFor != "" {
		t.Fatalf("the expiry waits for %s", waitsFor)
	}
	s.feed(d)
	if due := d.takeExpired(s.now); len(due) != 1 {
		t.Errorf("got expired members %v, want incarnation %d", due, inc)
	}
}
