package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/raftnode/internal/api/diagnosis"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/snapshot"
)

// newMonitor returns the server's monitor. The data directory and the TLS files must be open.
func (n *Node) newMonitor() *diagnosis.Monitor {
	c := diagnosis.Config{
		PlacementsMax: n.placementsMax,
		BackupAgeMax:  func() time.Duration { return n.inForce().BackupAgeMax },
		Created:       n.clusterCreated,
		LastBackup:    n.dir.LoadBackupTime(),
		Settings:      n.sharedSettings,
		SaveBackupTime: func(t time.Time) {
			if err := n.dir.SaveBackupTime(t); err != nil {
				n.config.Logger.Warn("cannot record the time of a backup; a restart would forget it", "error", err)
			}
		},
		LastHosted: n.dir.LoadLastHosted(),
		SaveLastHosted: func(times map[string]time.Time) {
			if err := n.dir.SaveLastHosted(times); err != nil {
				n.config.Logger.Warn("cannot record the kinds in use; a restart would forget them", "error", err)
			}
		},
		View: func() *snapshot.View {
			if g := n.group(); g != nil {
				return g.View()
			}
			return nil
		},
	}
	if n.keys != nil {
		c.TLSProblem = n.tlsProblem
		c.Expiries = n.expiries
	}
	return diagnosis.NewMonitor(c)
}

// clusterCreated returns when the data directory of the first bootstrap server was created. A server
// that joins later has the same result, so it does not postpone the alert about a missing backup.
func (n *Node) clusterCreated() time.Time {
	for _, s := range n.identity().BootstrapServers {
		if id, err := ulid.Parse(s.Incarnation); err == nil {
			return ulid.Time(id.Time())
		}
	}
	return n.started
}

// sharedSettings returns the values that must be equal on all servers, by flag.
func (n *Node) sharedSettings() map[string]string {
	c := n.inForce()
	settings := c.sharedValues()
	settings["max-placements"], settings["max-alarms"] = fmt.Sprint(n.placementsMax()), fmt.Sprint(n.alarmsMax())
	if n.keys == nil {
		return settings
	}
	trust := n.keys.Trust()
	settings["tls-ca"] = trust.CAs
	settings["tls-crl"] = trust.Revoked
	if g := n.group(); g != nil && g.View().Cluster.FeatureLevel >= fsm.RevocationLevel {
		settings["tls-crl"] = n.keys.RevokedInForce()
	}
	settings["grant"] = role.SummarizeGrants(c.Grants)
	return settings
}

// compareReplicas regularly compares the other servers' states with this one's while it leads.
func (n *Node) compareReplicas() {
	g := n.group()
	replicas := diagnosis.Replicas{AwaitIndex: g.AwaitIndex, Progress: n.progressOf}
	for ctxtime.Wait(n.ctx, diagnosis.ComparisonInterval) {
		var others []string
		for _, s := range g.Servers() {
			if g.Tenure() != nil && s.Name != n.config.Name {
				others = append(others, s.Name)
			}
		}
		n.monitor.CompareReplicas(n.ctx, replicas, others)
	}
}

func (n *Node) progressOf(ctx context.Context, server string, index uint64) (*peerv1.ProgressResponse, error) {
	conn, err := n.peers.Conn(server)
	if err != nil {
		return nil, err
	}
	return peerv1.NewPeerClient(conn).Progress(ctx, &peerv1.ProgressRequest{AtLeast: index})
}

// onMember handles a member event on the state machine's goroutine. It does not block.
func (n *Node) onMember(e raftgroup.MemberEvent) {
	n.memberLog.record(e)
	if e.Type == raftgroup.MemberLeft || e.Type == raftgroup.MemberExpired {
		n.monitor.MemberEnded(e.Member)
	}
}

// logGeneration logs the cluster's recovery generation once it is known. A later restore needs it,
// when this cluster may no longer run.
func (n *Node) logGeneration() {
	v, err := n.group().Await(n.ctx, func(v *snapshot.View) bool { return v.Cluster.ID != "" })
	if err == nil {
		n.config.Logger.Info("cluster generation", "cluster", v.Cluster.ID, "generation", v.Cluster.Generation)
	}
}
