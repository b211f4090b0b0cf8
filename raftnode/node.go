package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode/internal/api"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/internal/storage"
	"github.com/berth/berth/raftnode/lease"
)

// Node is one running server.
type Node struct {
	config  Config
	started time.Time
	dir     *storage.Dir
	port    *port.Port
	api     *api.Server
	peers   *peers
	reads   *reads
	metrics *metrics
	members *memberLog
	holding *holding
	tracing tracing
	serving *serving
	keys    *mtls.Keys // nil without encryption

	raftAddress, grpcAddress, httpAddress string    // as others reach them
	reachable                             time.Time // since when other servers reach it

	neighbours *neighbours
	wanted     wanted

	noted bool // where the others are was written down before this start

	membership chan struct{} // of size one: held while the members of the group change

	ctx    context.Context // ends when the server is to end
	cancel context.CancelCauseFunc
	tasks  sync.WaitGroup
	done   chan struct{} // closed when everything has ended
	once   sync.Once
	end    error

	begun atomic.Bool // this process has formed a cluster alone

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
	n := &Node{config: c.withDefaults(), started: time.Now(), neighbours: newNeighbours(), done: make(chan struct{}), membership: make(chan struct{}, 1)}
	n.config.Logger = safeLogger{n.config.Logger}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	n.peers, n.reads, n.metrics, n.holding = newPeers(n), &reads{node: n}, newMetrics(n), newHolding(n)
	n.members = newMemberLog(n.config.Logger, n.metrics.registry)
	n.tracing = newTracing(c.TracerProvider)
	n.api = api.New(backend{n}, n.tracing.tracer)
	if err := n.open(); err != nil {
		n.cancel(err)
		return nil, errors.Join(err, n.closeParts(context.Background()))
	}
	n.tasks.Go(n.discover)
	n.tasks.Go(n.run)
	n.tasks.Go(func() { n.members.run(n.ctx) })
	go n.awaitEnd()
	return n, nil
}

// open opens what a server has before it knows its cluster.
func (n *Node) open() error {
	var err error
	if n.keys, err = mtls.Open(n.config.TLS); err != nil {
		return errors.Join(tlsFaults(err)...)
	}
	isNew, err := n.openDir()
	if err != nil {
		return err
	}
	if n.port, err = port.Open(secured{n.config.Seams.Network, n.keys}, n.config.RaftAddress, host{n}); err != nil {
		return listenError("Raft", n.config.RaftAddress, err)
	}
	n.raftAddress = n.config.advertisedFor(n.config.RaftAddress, n.port.Address())
	if err := n.listen(); err != nil {
		return err
	}
	if isNew {
		if err := n.nameDir(); err != nil {
			return err
		}
	}
	n.port.Start()
	n.reachable = time.Now()
	return nil
}

func listenError(what, address string, err error) error {
	return fmt.Errorf("listen for %s on %s: %w", what, address, err)
}

// stop ends the server for a reason. It does not wait.
func (n *Node) stop(err error) { n.cancel(err) }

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
	n.end = errors.Join(err, n.closeParts(ctx))
	close(n.done)
}

// closeTimeout bounds how long a server waits for what is in flight.
const closeTimeout = 15 * time.Second

// closeParts ends the parts in the order in which they depend on each other: no new calls, no new work, Raft, the
// connections, the disk.
func (n *Node) closeParts(ctx context.Context) error {
	var errs []error
	n.api.Stop()
	n.serving.drain(ctx)
	n.reads.close()
	if g := n.group(); g != nil {
		errs = append(errs, g.Close(ctx))
	}
	n.serving.close()
	n.peers.close()
	if n.port != nil {
		errs = append(errs, n.port.Close())
	}
	n.tasks.Wait()
	n.members.flush()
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
	n.once.Do(func() {
		n.handOver(ctx)
		n.cancel(errClosed)
	})
	<-n.done
	return n.end
}

// handOver gives the leadership to another server, so that nobody has to wait for an election.
func (n *Node) handOver(ctx context.Context) {
	if n.Leads() {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, _ = n.transfer(ctx, "")
	}
}

// Done is closed when the server has ended.
func (n *Node) Done() <-chan struct{} { return n.done }

// Wait waits until the server has ended and returns why: nil after Close, ErrReopen when it is to be opened again, a
// *RefusedError when it cannot go on.
func (n *Node) Wait() error {
	<-n.done
	return n.end
}

// run finds the cluster, takes part in it, and keeps the server registered.
func (n *Node) run() {
	if err := n.findCluster(); err != nil {
		n.stop(err)
		return
	}
	if err := n.outwait(); err != nil {
		n.stop(err)
		return
	}
	if err := n.openGroup(); err != nil {
		n.stop(err)
		return
	}
	n.keepRegistered()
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
	return n.save(id)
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
	n.tasks.Go(func() { n.keepMembership(t.Context(), g) })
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

func (n *Node) saveIdentity(id storage.Identity) error {
	if err := n.dir.SaveIdentity(id); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.identity = id
	return nil
}

// Leads says whether this server has a tenure, as far as it knows.
func (n *Node) Leads() bool { return n.driver() != nil }

// Cluster is the id of the cluster that the server belongs to; empty while it has none.
func (n *Node) Cluster() string { return n.identity().Cluster }

// RaftAddr is where other servers reach this one.
func (n *Node) RaftAddr() string { return n.raftAddress }

// GRPCAddr is where others reach the server's gRPC port.
func (n *Node) GRPCAddr() string { return n.grpcAddress }

// HTTPAddr is where others reach the server's HTTP port.
func (n *Node) HTTPAddr() string { return n.httpAddress }
