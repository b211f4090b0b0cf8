package raftgroup

import (
	"testing"

	"github.com/berth/berth/raftnode/lease"
)

// An older view does not appear fresher because another caller has asked about a newer one.
func TestStaleness_OlderView(t *testing.T) {
	const second = lease.Instant(1e9)
	f := &stalenessTracker{}
	f.record(100, 10*second, 0)
	f.record(200, 70*second, 0)
	if age, ok := f.age(200, 71*second); !ok || age != 1e9 {
		t.Fatalf("the newest state is %v old (%t), want 1s", age, ok)
	}
	if age, ok := f.age(199, 71*second); !ok || age != 61e9 {
		t.Errorf("the previous state is %v old, want 1m1s", age)
	}
}
