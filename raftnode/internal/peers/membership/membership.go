// Package membership changes the set of servers in a cluster, raises its feature level, revokes
// certificates and transfers leadership. It runs on the leader.
//
// A server is recorded in two places: Raft's configuration and the replicated state. Each change
// therefore takes two log entries, and Raft's comes first. It follows that a server that is in the
// state but not in the configuration has been removed, even if the state does not mark it yet.
//
// A new server starts as a non-voter and is promoted when it has caught up. The name of a removed
// server is retired and can never be used again. If the new server has a slot, the leader first
// removes the servers that had the slot before it.
package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/throttle"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/snapshot"
)

const (
	// reconcileInterval is how often the leader looks for servers to promote and removals to
	// finish.
	reconcileInterval = 200 * time.Millisecond
	// reconcileIdle is the longest sleep without work. A change can take effect after its call has timed out.
	reconcileIdle = 5 * time.Second
	// promoteLagMax is how many entries a server may lag behind the leader and still be promoted.
	// That many replicate almost immediately.
	promoteLagMax = 100
	// changeTimeout bounds a change that the leader starts by itself.
	changeTimeout = 3 * time.Second
	// progressTimeout bounds a request for a server's log index.
	progressTimeout = time.Second
)

// Config configures a [Manager].
type Config struct {
	// Name is this server's name.
	Name string
	// Conn returns the connection to another server.
	Conn func(server string) (*grpc.ClientConn, error)
	// IsKnown reports whether a server formed the cluster or is in the replicated state.
	IsKnown func(server string) bool
	// DefaultStrategy is the default strategy of a cluster that this server forms.
	DefaultStrategy string
	// Logger receives the log.
	Logger hclog.Logger
}

// Manager admits, promotes and removes servers. It is safe for concurrent use.
type Manager struct {
	config    Config
	changing  chan struct{} // semaphore of size one, held during a change
	changed   chan struct{} // wakes Reconcile after a change
	warnings  *throttle.Limiter[string]
	foundedAt atomic.Uint32 // see SetFoundingLevel
}

// New returns a Manager.
func New(c Config) *Manager {
	return &Manager{
		config:   c,
		changing: make(chan struct{}, 1),
		changed:  make(chan struct{}, 1),
		warnings: throttle.New[string](time.Minute),
	}
}

// InConfiguration reports whether Raft's configuration includes a server.
func InConfiguration(g *raftgroup.Group, name string) bool {
	return slices.ContainsFunc(g.Servers(), func(s raftgroup.Server) bool { return s.Name == name })
}

// WasRemoved reports whether a server in the replicated state has been removed. It also checks
// Raft's configuration, which may be newer: after a restart, the state is that of the last snapshot
// until there is a leader.
func WasRemoved(g *raftgroup.Group, s snapshot.Server) bool {
	return s.Removed || !InConfiguration(g, s.Name)
}

// lock serializes changes. A change that ran between the two log entries of a removal could add the
// removed server again.
func (m *Manager) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case m.changing <- struct{}{}:
		return m.unlock, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m *Manager) unlock() {
	<-m.changing
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// Admit records a server in the replicated state. If the server is new, Admit first adds it to
// Raft's configuration as a non-voter. The error wraps [snapshot.ErrLimit] if the cluster has no
// room for another name, and [fsm.ErrFeatureLevel] if the server is too old for it.
func (m *Manager) Admit(ctx context.Context, g *raftgroup.Group, s snapshot.Server) error {
	unlock, err := m.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := m.checkLevel(g.View(), s); err != nil {
		return err
	}
	if !InConfiguration(g, s.Name) {
		if m.config.IsKnown(s.Name) {
			return fmt.Errorf("server %s was removed", s.Name)
		}
		if g.View().ServerCount() >= snapshot.ServersMax {
			return fmt.Errorf("add server %s: %w: the cluster already has %d server names, including removed servers; "+
				"only a restore from a snapshot clears them",
				s.Name, snapshot.ErrLimit, snapshot.ServersMax)
		}
	}
	// The checks above cost no log entry, because a rejected server keeps retrying.
	v, err := currentView(ctx, g)
	if err != nil {
		return err
	}
	if err := m.checkLevel(v, s); err != nil {
		return err
	}
	if !InConfiguration(g, s.Name) {
		m.config.Logger.Info("adding server", "server", s.Name)
		if err := g.AddServer(ctx, s.Name); err != nil {
			return err
		}
	}
	commands := []fsm.Body{&fsm.RegisterServer{Server: fsm.Registered(v, s)}}
	if level := m.foundingLevel(v, g.Servers(), s); level > v.Cluster.FeatureLevel {
		commands = append(commands, &fsm.SetFeatureLevel{Level: level})
		if level >= fsm.DefaultStrategyLevel {
			commands = append(commands, &fsm.SetDefaultStrategy{Strategy: m.config.DefaultStrategy})
		}
	}
	results, err := propose(ctx, g, commands...)
	if err != nil {
		return err
	}
	if !results[0].Verdict.OK() {
		return fmt.Errorf("register server %s: %v", s.Name, results[0].Verdict)
	}
	return nil
}

// propose proposes commands together, and returns their results or the first error.
func propose(ctx context.Context, g *raftgroup.Group, bodies ...fsm.Body) (results []fsm.Result, err error) {
	commands := make([][]byte, len(bodies))
	for i, body := range bodies {
		if commands[i], err = fsm.Encode(fsm.Command{Body: body}); err != nil {
			return nil, err
		}
	}
	outcomes, err := g.ProposeAll(ctx, commands)
	if err != nil {
		return nil, err
	}
	for _, o := range outcomes {
		if o.Err != nil {
			return nil, o.Err
		}
		results = append(results, o.Result)
	}
	return results, nil
}

// Reconcile promotes servers that have caught up and finishes interrupted removals, until ctx is
// canceled. The leader runs it for each tenure.
func (m *Manager) Reconcile(ctx context.Context, g *raftgroup.Group) {
	for {
		if isReconciled(g) {
			select {
			case <-m.changed:
			case <-time.After(reconcileIdle):
			case <-ctx.Done():
			}
		}
		select {
		case <-time.After(reconcileInterval):
		case <-ctx.Done():
			return
		}
		m.finishRemovals(ctx, g)
		for _, s := range g.Servers() {
			if s.Voter {
				continue
			}
			p, err := m.progress(ctx, s.Name)
			if err != nil || p.Index+promoteLagMax < g.View().Index {
				continue
			}
			if err := m.vacateSlot(ctx, g, s.Name, p.Slot); err != nil {
				if ctx.Err() == nil && m.warnings.Allow(s.Name) {
					m.config.Logger.Warn("cannot promote a server while another one is in its slot", "server", s.Name, "error", err)
				}
				continue
			}
			if err := m.promote(ctx, g, s.Name); err == nil {
				m.config.Logger.Info("promoted server to voter", "server", s.Name)
			}
		}
	}
}

// isReconciled reports whether all servers are voters, and no removal is unfinished.
func isReconciled(g *raftgroup.Group) bool {
	for s := range g.View().Servers() {
		if !s.Removed && !InConfiguration(g, s.Name) {
			return false
		}
	}
	return !slices.ContainsFunc(g.Servers(), func(s raftgroup.Server) bool { return !s.Voter })
}

// finishRemovals retires the names of servers that are in the state but not in Raft's
// configuration.
func (m *Manager) finishRemovals(ctx context.Context, g *raftgroup.Group) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	for s := range g.View().Servers() {
		if s.Removed || InConfiguration(g, s.Name) {
			continue
		}
		if err := m.Remove(ctx, g, s.Name); err == nil {
			m.config.Logger.Info("finished an interrupted server removal", "server", s.Name)
		}
	}
}

// promote makes a server a voter, unless it has been removed in the meantime.
func (m *Manager) promote(ctx context.Context, g *raftgroup.Group, name string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	unlock, err := m.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if !InConfiguration(g, name) {
		return fmt.Errorf("server %s was removed", name)
	}
	return g.Promote(ctx, name)
}

// publishedIndex requests the log index of another server's published state.
func (m *Manager) publishedIndex(ctx context.Context, name string) (uint64, error) {
	p, err := m.progress(ctx, name)
	return p.GetIndex(), err
}

func (m *Manager) progress(ctx context.Context, name string) (*peerv1.ProgressResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, progressTimeout)
	defer cancel()
	conn, err := m.config.Conn(name)
	if err != nil {
		return nil, err
	}
	return peerv1.NewPeerClient(conn).Progress(ctx, &peerv1.ProgressRequest{})
}

// Remove removes a server from Raft's configuration and then retires its name. In the opposite
// order, the server would stop while it still counted as a voter.
//
// Remove returns [ErrNeeded] if the remaining servers would have no quorum. Once the server has
// left the configuration, any error is a [*raftgroup.UnknownError].
func (m *Manager) Remove(ctx context.Context, g *raftgroup.Group, name string) error {
	unlock, err := m.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if !InConfiguration(g, name) {
		return retireName(ctx, g, name)
	}
	t := g.Tenure()
	if t == nil {
		return raftgroup.ErrNotLeader
	}
	if err := m.checkQuorumWithout(ctx, g, name); err != nil {
		return err
	}
	if err := g.RemoveServer(ctx, name); err != nil {
		return err
	}
	if err := retireName(ctx, g, name); err != nil {
		return &raftgroup.UnknownError{
			Term: t.Term,
			Err:  fmt.Errorf("%s has left the Raft configuration, but is not marked as removed yet: %w", name, err),
		}
	}
	return nil
}

// checkQuorumWithout returns [ErrNeeded] unless a majority of the other voters responds. Raft
// uses a new configuration as soon as the leader has appended it. If too few of its voters are up,
// no server can be elected again, under either configuration.
func (m *Manager) checkQuorumWithout(ctx context.Context, g *raftgroup.Group, name string) error {
	responsive, _ := m.responsiveVoters(ctx, g, "")
	if ctx.Err() != nil {
		// Some voters had no time to respond, and a removal that started now would still be
		// applied.
		return ctx.Err()
	}
	responsive = append(responsive, voter{name: m.config.Name})
	voters, up := 0, 0
	for _, s := range g.Servers() {
		if !s.Voter || s.Name == name {
			continue
		}
		voters++
		if slices.ContainsFunc(responsive, func(v voter) bool { return v.name == s.Name }) {
			up++
		}
	}
	if up <= voters/2 {
		return ErrNeeded
	}
	return nil
}

// retireName marks a server as removed in the replicated state, so that its name is never reused.
func retireName(ctx context.Context, g *raftgroup.Group, name string) error {
	results, err := propose(ctx, g, &fsm.RemoveServer{Name: name})
	if err != nil {
		return err
	}
	if !results[0].Verdict.OK() {
		return errors.New(results[0].Verdict.String())
	}
	return nil
}

// ErrNeeded means that removing a server would leave no reachable majority of voters.
var ErrNeeded = errors.New("a majority of the remaining voters is not reachable")
