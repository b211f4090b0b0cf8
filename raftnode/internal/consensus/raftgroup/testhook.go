package raftgroup

import "github.com/berth/berth/raftnode/internal/consensus/rafttransport"

// Transport returns the group's transport, so that a test can send a message that Raft would not.
func (g *Group) Transport() *rafttransport.Transport { return g.trans }
