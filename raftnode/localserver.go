package raftnode

import (
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
	"github.com/berth/berth/raftnode/internal/peers/peer"
)

// localServer exposes a Node's identity and Raft group to the internal packages, without adding to
// the Node's public methods.
type localServer struct{ node *Node }

var (
	_ bootstrap.Server = localServer{}
	_ peer.Server      = localServer{}
)

func (s localServer) Identity() storage.Identity              { return s.node.identity() }
func (s localServer) SaveIdentity(id storage.Identity) error  { return s.node.saveIdentity(id) }
func (s localServer) SaveAddresses(m map[string]string) error { return s.node.dir.SaveAddresses(m) }
func (s localServer) Group() *raftgroup.Group                 { return s.node.group() }
func (s localServer) Driver() *leader.Driver                  { return s.node.driver() }
func (s localServer) IsLeader() bool                          { return s.node.IsLeader() }
func (s localServer) Stop(err error)                          { s.node.stop(err) }
