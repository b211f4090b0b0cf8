package api

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/snapshot"
)

// advertisedServersMax is how many server addresses are sent to clients.
const advertisedServersMax = 16

// Discover returns the addresses of the servers, as far as this server knows them.
func (s *Server) Discover(context.Context, *apiv1.DiscoverRequest) (*apiv1.DiscoverResponse, error) {
	resp := &apiv1.DiscoverResponse{}
	if g := s.backend.Group(); g != nil {
		resp.Servers = serversMessage(g.Servers(), g.View())
	}
	return resp, nil
}

// serversMessage returns the gRPC addresses of servers: voters first, then by name. It omits
// servers that have not registered an address.
func serversMessage(servers []group.Server, v *snapshot.View) *apiv1.Servers {
	slices.SortFunc(servers, func(a, b group.Server) int {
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
func voterRank(s group.Server) int {
	if s.Voter {
		return 0
	}
	return 1
}

// sentServerList holds the server addresses last sent on a member stream. The zero value means that
// none were sent.
type sentServerList struct {
	mu   sync.Mutex
	last []string
}

// update returns the server addresses if they have changed since the previous call, and otherwise
// nil.
func (t *sentServerList) update(g *group.Group) *apiv1.Servers {
	v := g.View()
	m := serversMessage(g.Servers(), v)
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.Equal(m.Addresses, t.last) {
		return nil
	}
	t.last = m.Addresses
	return m
}
