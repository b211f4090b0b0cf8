package apimsg

import (
	"cmp"
	"slices"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// advertisedServersMax is how many server addresses are sent to clients.
const advertisedServersMax = 16

// Servers returns the gRPC addresses of servers: voters first, then by name. It omits
// servers that have not registered an address.
func Servers(servers []raftgroup.Server, v *snapshot.View) *apiv1.Servers {
	slices.SortFunc(servers, func(a, b raftgroup.Server) int {
		return cmp.Or(cmp.Compare(voterRank(a), voterRank(b)), cmp.Compare(a.Name, b.Name))
	})
	m := &apiv1.Servers{Index: v.Index}
	for _, s := range servers {
		if r, ok := v.Server(s.Name); ok && r.GRPCAddress != "" && len(m.Addresses) < advertisedServersMax {
			m.Addresses = append(m.Addresses, r.GRPCAddress)
		}
	}
	return m
}

// voterRank sorts voters first.
func voterRank(s raftgroup.Server) int {
	if s.Voter {
		return 0
	}
	return 1
}
