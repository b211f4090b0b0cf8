package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode/internal/api"
	"github.com/berth/berth/raftnode/internal/bootstrap"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/internal/membership"
	"github.com/berth/berth/raftnode/internal/peer"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/internal/read"
	"github.com/berth/berth/raftnode/internal/storage"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// Node is a running server. Its methods are safe for concurrent use.
type Node struct {
	config  Config
	started time.Time
	dir     *storage.Dir
	keys    *mtls.Keys // nil without TLS
	api     *api.Server
	servers *servers

	metrics   *metrics
	memberLog *memberLog
	tracing   tracing

	// openRaftPort sets these. If port is nil, so are the others, except possibly bootstrap.
	port        *port.Port
	bootstrap   *bootstrap.Agent
	peers       *peer.Pool
	membership  *membership.Manager
	readIndex   *read.IndexBatcher
	readLease   *read.LeaseRenewer
	peerService *peer.Service

	raftAddress, grpcAddress, httpAddress string // as advertised

	ctx       context.Context // canceled to begin the shutdown
	cancel    context.CancelCauseFunc
	tasks     sync.WaitGroup
	closeOnce sync.Once
	done      chan struct{} // closed when the shutdown has finished
	err       error         // set before done is closed

	mu struct {
		sync.Mutex
		identity storage.Identity
		stores   *storage.Stores
		group    *group.Group
		driver   *leader.Driver
	}
}

// Open starts a server. It returns when the server listens; the cluster may still have to form. Errors are those of
// Config.Validate, of listening, and a *RefusedError for a data directory that cannot be used.
func Open(c Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	n := &Node{config: c.withDefaults(), started: time.Now(), done: make(chan struct{})}
	n.config.Logger = safeLogger{n.config.Logger}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	n.metrics = newMetrics(n)
	n.memberLog = newMemberLog(n.config.Logger, n.metrics.registry)
	n.tracing = newTracing(c.TracerProvider)
	n.api = api.New(backend{n}, n.tracing.tracer)
	if err := n.open(); err != nil {
		n.cancel(err)
		return nil, errors.Join(err, n.closeParts(context.Background()))
	}
	n.tasks.Go(func() { n.bootstrap.Discover(n.ctx) })
	n.tasks.Go(func() {
		if err := n.run(); err != nil {
			n.stop(err)
		}
	})
	n.tasks.Go(func() { n.memberLog.run(n.ctx) })
	go n.awaitEnd()
	return n, nil
}

// open opens what a server has before it knows its cluster.
func (n *Node) open() error {
	var err error
	if n.keys, err = mtls.Open(n.config.TLS); err != nil {
		return errors.Join(tlsFieldErrors(err)...)
	}
	isNew, err := n.openDir()
	if err != nil {
		return err
	}
	if err := n.openRaftPort(); err != nil {
		return err
	}
	if err := n.listen(); err != nil {
		return err
	}
	if isNew {
		if err := n.nameDir(); err != nil {
			return err
		}
	}
	n.port.Start()
	return nil
}

// openRaftPort listens on the Raft port, without accepting connections yet, and creates the components that use it.
func (n *Node) openRaftPort() (err error) {
	c, local := &n.config, localServer{n}
	election := c.timing().Election
	n.bootstrap = bootstrap.New(local, bootstrap.Config{
		Name: c.Name, DataDir: c.DataDir, Join: c.Join, Expect: c.Expect, SavedAddresses: n.dir.LoadAddresses(),
		ElectionTimeout: election, Started: n.started, OnGarbage: n.metrics.garbage.Inc, Logger: c.Logger,
	})
	n.port, err = port.Open(peer.TLSNetwork{Network: c.Seams.Network, Keys: n.keys}, c.RaftAddress, n.bootstrap)
	if err != nil {
		return listenError("Raft", c.RaftAddress, err)
	}
	n.raftAddress = c.advertisedFor(c.RaftAddress, n.port.Address())
	n.bootstrap.Bind(n.port, n.raftAddress)

	n.peers = peer.NewPool(n.ctx, peer.PoolConfig{
		Name: c.Name, Port: n.port, Resolve: n.bootstrap.Resolve, ElectionTimeout: election,
		DialOptions: n.tracing.peer(),
	})
	n.membership = membership.New(membership.Config{
		Name: c.Name, ElectionTimeout: election, Conn: n.peers.Conn, IsKnown: n.bootstrap.IsKnown, Logger: c.Logger,
	})
	reads := read.Config{Name: c.Name, Conn: n.peers.Conn, Now: c.Seams.Now, Logger: c.Logger}
	n.readIndex = read.NewIndexBatcher(n.ctx, &n.tasks, n.group, reads)
	n.readLease = read.NewLeaseRenewer(reads)
	n.peerService = &peer.Service{
		Server: local, Name: c.Name, Version: c.Version, Pool: n.peers, Membership: n.membership,
		GrantLeases: !c.NoReadLeases, RenewalDelay: min(keepalivePatience, c.readLease()/8),
	}
	return nil
}

func listenError(what, address string, err error) error {
	return fmt.Errorf("listen for %s on %s: %w", what, address, err)
}

// stop ends the server for a reason. It does not wait.
func (n *Node) stop(err error) {
	if e, ok := errors.AsType[*bootstrap.Error](err); ok {
		err = &RefusedError{Err: e.Err, Next: e.Hint}
	}
	n.cancel(err)
}

// failStop ends the server because its disk, or its memory, cannot be trusted any more. What Raft does after an error of
// the disk must not be seen by anybody, so the connections go first. A real server's process ends here and now.
func (n *Node) failStop(err error) {
	if n.port != nil {
		n.port.CloseStreams()
	}
	n.config.Logger.Error("this server cannot go on", "error", err)
	if errors.Is(err, fsm.ErrFeatureLevel) {
		n.stop(refused(fmt.Errorf("%w: %w", ErrVersion, err), "start this server with the version that the others run, and the same command line"))
		return
	}
	if !n.config.Seams.KeepProcess {
		exit(failStopCode)
	}
	n.stop(refused(fmt.Errorf("%w: %w", ErrDataDir, err), "check the disk of %s, then start the server again with the same command line", n.config.DataDir))
}

// failStopCode is the exit status of a server whose disk failed (EX_SOFTWARE of sysexits.h).
const failStopCode = 70

var exit = os.Exit

// awaitEnd closes everything when the server is to end.
func (n *Node) awaitEnd() {
	<-n.ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := context.Cause(n.ctx)
	if errors.Is(err, errClosed) {
		err = nil
	}
	n.err = errors.Join(err, n.closeParts(ctx))
	close(n.done)
}

// closeTimeout bounds how long a server waits for what is in flight.
const closeTimeout = 15 * time.Second

// closeParts ends the parts in the order in which they depend on each other: no new calls, no new work, Raft, the
// connections, the disk.
func (n *Node) closeParts(ctx context.Context) error {
	var errs []error
	n.api.Stop()
	n.servers.drain(ctx)
	if n.port != nil {
		n.readIndex.Close()
	}
	if g := n.group(); g != nil {
		errs = append(errs, g.Close(ctx))
	}
	n.servers.close()
	if n.port != nil {
		n.peers.Close()
		errs = append(errs, n.port.Close())
	}
	n.tasks.Wait()
	n.memberLog.flush()
	n.mu.Lock()
	stores := n.mu.stores // openGroup may have opened them meanwhile
	n.mu.Unlock()
	if stores != nil {
		errs = append(errs, stores.Close())
	}
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	return errors.Join(errs...)
}

var errClosed = errors.New("closed")

// Close ends the server in order and waits: a leader hands its leadership over first, calls that are being answered are
// finished, everything durable is on the disk. ctx bounds the handing over. It returns what Wait returns. It may be called
// twice, and after the server has ended.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() {
		n.handOver(ctx)
		n.cancel(errClosed)
	})
	<-n.done
	return n.err
}

// handOver gives the leadership to another server, so that nobody has to wait for an election.
func (n *Node) handOver(ctx context.Context) {
	if n.IsLeader() {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, _ = n.membership.Transfer(ctx, n.group(), "")
	}
}

// Done is closed when the server has ended.
func (n *Node) Done() <-chan struct{} { return n.done }

// Wait waits until the server has ended and returns why: nil after Close, ErrReopen when it is to be opened again, a
// *RefusedError when it cannot go on.
func (n *Node) Wait() error {
	<-n.done
	return n.err
}

// run finds the cluster, takes part in it, and keeps the server registered.
func (n *Node) run() error {
	if err := n.bootstrap.FindCluster(n.ctx); err != nil {
		return err
	}
	if err := n.outwait(); err != nil {
		return err
	}
	if err := n.openGroup(); err != nil {
		return err
	}
	return n.bootstrap.KeepRegistered(n.ctx, n.group(), bootstrap.Registration{Record: n.record(), Local: n.peerService, Conn: n.peers.Conn})
}

// record returns what the replicated state should hold for this server.
func (n *Node) record() snapshot.Server {
	return snapshot.Server{
		Name: n.config.Name, Incarnation: n.identity().Incarnation, RaftAddress: n.raftAddress, GRPCAddress: n.grpcAddress,
		HTTPAddress: n.httpAddress, FeatureLevel: n.config.Seams.FeatureLevel, Version: n.config.Version,
	}
}

// outwait lets the leases of the cluster that this one was restored from run out, once. The file does not know who joined
// and what was placed after it was made: before nobody can hold a lease of that cluster, nothing may be given away.
func (n *Node) outwait() error {
	id := n.identity()
	if id.FormerTTL == 0 {
		return nil
	}
	wait := lease.Stretch(max(id.FormerTTL, n.config.MemberTTL))
	n.config.Logger.Info("was restored, and waits until every lease of the former cluster is over", "wait", wait)
	select {
	case <-time.After(wait):
	case <-n.ctx.Done():
		return context.Cause(n.ctx)
	}
	id.FormerTTL = 0
	return n.saveIdentity(id)
}

// onTenure begins the work of a tenure.
func (n *Node) onTenure(g *group.Group, t *group.Tenure, feed *group.Feed) {
	n.tasks.Go(func() { n.lead(g, t, feed) })
}

// lead does the work of one tenure.
func (n *Node) lead(g *group.Group, t *group.Tenure, feed *group.Feed) {
	d := leader.New(t, g, leader.Config{
		MemberTTL: n.config.MemberTTL, ReadLease: n.config.readLease(), Patience: min(keepalivePatience, n.config.MemberTTL/8), ActivationTimeout: n.config.ActivationTimeout,
		Level: n.config.Seams.FeatureLevel, Now: n.config.Seams.Now,
	})
	n.mu.Lock()
	if t.Context().Err() != nil {
		n.mu.Unlock()
		return
	}
	n.mu.group, n.mu.driver = g, d // openGroup may not have noted the group yet, and who leads has one
	n.mu.Unlock()
	n.config.Logger.Info("leads", "term", t.Term)
	n.tasks.Go(func() { n.membership.Reconcile(t.Context(), g) })
	d.Run(feed)
	n.mu.Lock()
	if n.mu.driver == d {
		n.mu.driver = nil
	}
	n.mu.Unlock()
	n.config.Logger.Info("leads no more", "term", t.Term)
}

// keepalivePatience is how long a keepalive waits for a batch that goes anyway before it makes one: with it, an idle
// cluster writes two entries a second at most, however many members it has.
const keepalivePatience = 500 * time.Millisecond

func (n *Node) group() *group.Group {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.group
}

// driver is the driver of the current tenure; nil when there is none, or when it is over already.
func (n *Node) driver() *leader.Driver {
	n.mu.Lock()
	defer n.mu.Unlock()
	if d := n.mu.driver; d != nil && d.Tenure().Context().Err() == nil {
		return d
	}
	return nil
}

func (n *Node) identity() storage.Identity {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.identity
}

// saveIdentity durably replaces the server's identity. Its error is a *RefusedError.
func (n *Node) saveIdentity(id storage.Identity) error {
	if err := n.dir.SaveIdentity(id); err != nil {
		return n.dirError(err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.identity = id
	return nil
}

// IsLeader reports whether this server is the leader, as far as it knows.
func (n *Node) IsLeader() bool { return n.driver() != nil }

// Leads is the same as [Node.IsLeader].
func (n *Node) Leads() bool { return n.IsLeader() }

// Cluster is the id of the cluster that the server belongs to; empty while it has none.
func (n *Node) Cluster() string { return n.identity().Cluster }

// RaftAddr is where other servers reach this one.
func (n *Node) RaftAddr() string { return n.raftAddress }

// GRPCAddr is where others reach the server's gRPC port.
func (n *Node) GRPCAddr() string { return n.grpcAddress }

// HTTPAddr is where others reach the server's HTTP port.
func (n *Node) HTTPAddr() string { return n.httpAddress }
