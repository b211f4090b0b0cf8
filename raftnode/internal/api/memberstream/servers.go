package memberstream

import (
	"slices"
	"sync"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// sentServerList holds the server addresses last sent on a member stream. The zero value means that
// none were sent.
type sentServerList struct {
	mu   sync.Mutex
	last []string
}

// update returns the server addresses if they have changed since the previous call, and otherwise
// nil.
func (t *sentServerList) update(g *raftgroup.Group) *apiv1.Servers {
	v := g.View()
	m := apimsg.Servers(g.Servers(), v)
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.Equal(m.Addresses, t.last) {
		return nil
	}
	t.last = m.Addresses
	return m
}
