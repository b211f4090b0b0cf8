package leaderdial

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestConsiderRelay(t *testing.T) { synctest.Test(t, testConsiderRelay) }

func testConsiderRelay(t *testing.T) {
	redirect := dialResult{route: route{address: "follower"}, leader: "s1:7420", leaderName: "s1"}
	relayed := func(to, named string) dialResult {
		return dialResult{route: route{"follower", to}, leader: named + ":7420", leaderName: named}
	}
	for _, tt := range []struct {
		name    string
		results []dialResult
		want    bool
	}{
		{"a follower names the leader", []dialResult{redirect}, true},
		{"another server knows no leader", []dialResult{redirect, {route: route{address: "other"}}}, true},
		{"the leader has no tenure yet", []dialResult{redirect, {route: route{address: "s1:7420"}}}, false},
		{"the leader has changed", []dialResult{relayed("s1", "s2")}, true},
		{"the relay and its leader disagree", []dialResult{relayed("s1", "s2"), relayed("s2", "s1")}, false},
	} {
		x := leaderSearch{relayFailedAt: map[route]time.Time{}, named: map[string]bool{}}
		for _, d := range tt.results {
			if d.relayTo != "" {
				x.relays = nil // it has been tried
			}
			x.considerRelay(d)
		}
		if _, got := x.nextRelay(0); got != tt.want {
			t.Errorf("%s: got relay %t, want %t", tt.name, got, tt.want)
		}
	}
}
