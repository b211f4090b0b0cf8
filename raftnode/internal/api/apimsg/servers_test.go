package apimsg

import (
	"fmt"
	"slices"
	"testing"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// The list has voters first, omits servers without an address or outside the configuration, and is
// bounded.
func TestServers_OrderAndLimit(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	var servers []raftgroup.Server
	for i := range 30 {
		name := fmt.Sprintf("s%02d", i)
		address := name + ":7420"
		if i == 3 {
			address = ""
		}
		if err := e.PutServer(snapshot.Server{Name: name, Incarnation: name, RaftAddress: name + ":7421", GRPCAddress: address}); err != nil {
			t.Fatal(err)
		}
		if i != 5 {
			servers = append(servers, raftgroup.Server{Name: name, Voter: i%10 == 3 || i == 29 || i == 5})
		}
	}
	slices.Reverse(servers)
	m := Servers(append(servers, raftgroup.Server{Name: "unknown", Voter: true}), e.Publish())
	want := []string{"s13:7420", "s23:7420", "s29:7420", "s00:7420", "s01:7420", "s02:7420", "s04:7420"}
	if len(m.Addresses) != advertisedServersMax || !slices.Equal(m.Addresses[:len(want)], want) {
		t.Errorf("told of %d servers: %v, want first %v", len(m.Addresses), m.Addresses, want)
	}
}
