package balancer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

// The discovered list is bounded, excludes configured and undialable addresses, and follows the
// newest index.
func TestEndpointSet_Update(t *testing.T) {
	changes := 0
	f := NewEndpointSet(NewRegistry(), EndpointConfig{Servers: []string{"s1:7420"}})
	f.config.OnChange = func() { changes++ }
	f.Update(nil)
	f.Update(&apiv1.Servers{Index: 9})
	reported := []string{"s1:7420", "s2:7420", "s2:7420", ":7420", "0.0.0.0:7420", "[::]:7420", "s3", "s3:", ""}
	f.Update(&apiv1.Servers{Index: 7, Addresses: reported})
	if got := f.Discovered(); !slices.Equal(got, []string{"s2:7420"}) || changes != 1 {
		t.Errorf("discovered %v after %d changes, want only s2 after 1", got, changes)
	}
	f.Update(&apiv1.Servers{Index: 6, Addresses: []string{"old:7420"}})
	f.Update(&apiv1.Servers{Index: 8, Addresses: []string{"s1:7420", "s2:7420"}})
	if got := f.Discovered(); !slices.Equal(got, []string{"s2:7420"}) || changes != 1 {
		t.Errorf("discovered %v after %d changes, want only s2 after 1", got, changes)
	}
	many := []string{"s1:7420"}
	for i := range 100 {
		many = append(many, fmt.Sprintf("t%d:7420", i))
	}
	f.Update(&apiv1.Servers{Index: 9, Addresses: many})
	if got := f.All(); len(got) != 1+discoveredMax || changes != 2 {
		t.Errorf("endpoints = %v after %d changes, want discoveredMax+1 after 2", got, changes)
	}
	if f.SkipForeign("s1:7420") || !f.SkipForeign("t3:7420") || f.SkipForeign("s2:7420") || len(f.Discovered()) != discoveredMax-1 {
		t.Errorf("discovered %v, want only t3 skipped", f.Discovered())
	}
	f.Update(&apiv1.Servers{Index: 10, Addresses: []string{"t3:7420"}})
	if got := f.Discovered(); len(got) != 0 {
		t.Errorf("%v should still be skipped", got)
	}
	f.Update(&apiv1.Servers{Index: 11, Addresses: []string{"t4:7420"}})
	f.Update(&apiv1.Servers{Index: 12, Addresses: []string{"t3:7420"}})
	if got := f.Discovered(); !slices.Equal(got, []string{"t3:7420"}) {
		t.Errorf("discovered %v, want t3 again", got)
	}

	only := NewEndpointSet(NewRegistry(), EndpointConfig{Servers: []string{"s1:7420"}, ServersOnly: true})
	only.Update(&apiv1.Servers{Index: 7, Addresses: []string{"s2:7420"}})
	if got := only.All(); len(got) != 1 {
		t.Errorf("with ServersOnly, endpoints = %v, want only s1", got)
	}
}

// Another cluster at a configured address is skipped only while the cluster reports its own server
// there as replaced.
func TestEndpointSet_SkipsReplacedServer(t *testing.T) {
	changes := 0
	f := NewEndpointSet(NewRegistry(), EndpointConfig{Servers: []string{"s1:7420", "outside:7420"}})
	f.config.OnChange = func() { changes++ }
	for i, step := range []struct {
		servers []string
		skipped bool
		changes int // OnChange calls from Update and SkipForeign
	}{
		{[]string{"s2:7420"}, false, 1},            // the cluster has never listed s1
		{[]string{"s1:7420", "s2:7420"}, false, 0}, // now it has
		{[]string{"s2:7420"}, true, 2},
		{[]string{"s2:7420", "s3:7420"}, true, 1}, // s1 is still skipped
		{[]string{"s1:7420", "s2:7420", "s3:7420"}, false, 1},
	} {
		before := changes
		f.Update(&apiv1.Servers{Index: uint64(i), Addresses: step.servers})
		skipped, own := f.SkipForeign("s1:7420"), 2
		if skipped {
			own = 1
		}
		matchesStep := skipped == step.skipped && changes-before == step.changes
		if !matchesStep || len(f.usableConfigured()) != own || f.SkipForeign("outside:7420") {
			t.Errorf("step %d: skipped: %t, %d changes, usable configured servers: %v; want %+v",
				i, skipped, changes-before, f.usableConfigured(), step)
		}
	}
}
