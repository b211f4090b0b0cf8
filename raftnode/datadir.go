package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/storage"
)

// openDir takes the data directory and reads the server's identity, or chooses one: isNew says that it has to be saved.
func (n *Node) openDir() (isNew bool, err error) {
	defer n.noteOpening()()
	dir, err := storage.OpenDir(n.config.DataDir)
	if err != nil {
		return false, n.dirError(err)
	}
	n.dir = dir
	id, ok, err := dir.LoadIdentity()
	if err != nil {
		return false, n.dirError(err)
	}
	if !ok {
		id = storage.Identity{Server: n.config.Name, Incarnation: ulid.Make().String()}
	}
	if id.Server != n.config.Name {
		next := fmt.Sprintf("give %s its own --data-dir, or start it as --name %s", n.config.Name, id.Server)
		if id.Cluster == "" && !id.Stores { // others may have seen it, and count on it: it stays that server's, but who deletes it loses nothing
			next += "; or delete " + n.config.DataDir + ": that server was never part of a cluster, and nothing else is in it"
		}
		return false, refused(fmt.Errorf("%w: %s is that of server %s, and this is %s", ErrDataDir, n.config.DataDir, id.Server, n.config.Name), "%s", next)
	}
	n.mu.identity = id
	return !ok, nil
}

// nameDir makes a new data directory this server's for good. That comes when nothing else can keep the server from starting, and before anybody can have seen it:
// from then on others may count it among those who form a cluster.
func (n *Node) nameDir() error {
	defer n.noteOpening()()
	return n.saveIdentity(n.identity())
}

// openingPatience is how long a server opens its data directory before it says so; then it says it again, after twice as long each time.
const openingPatience = 2 * time.Second

// noteOpening tells the operator that the data directory is still being opened, until opened is called: all of it is read, and a disk that hangs would have
// the server say nothing at all.
func (n *Node) noteOpening() (opened func()) {
	over, begun := make(chan struct{}), time.Now()
	go func() {
		for wait := openingPatience; ; wait *= 2 {
			select {
			case <-time.After(wait):
				n.config.Logger.Warn("still opens its data directory: there is much in it, or the disk is slow or hangs", "path", n.config.DataDir, "for", time.Since(begun).Round(time.Second))
			case <-over:
				return
			}
		}
	}()
	return func() { close(over) }
}

// dirError says what to do about a data directory that cannot be used.
func (n *Node) dirError(err error) error {
	err = fmt.Errorf("%w: %w", ErrDataDir, err)
	var corrupt *storage.CorruptError
	switch {
	case errors.Is(err, storage.ErrInUse):
		return refused(err, "a server runs on %s already; stop it, or give this one its own --data-dir", n.config.DataDir)
	case errors.Is(err, storage.ErrUnfinished):
		return refused(err, "run berth snapshot restore with --data-dir %s again", safetext.Shell(n.config.DataDir))
	case errors.Is(err, storage.ErrNewerVersion):
		return refused(err, "start this server with the version of berth that wrote %s, or with a newer one", n.config.DataDir)
	case errors.Is(err, storage.ErrIncomplete), errors.As(err, &corrupt):
		return refused(err, "keep %s for inspection; as long as the other servers have a majority nothing is lost: start this server with an empty --data-dir under a new --name, then run: berth server remove %s",
			n.config.DataDir, n.config.Name)
	case errors.Is(err, os.ErrPermission):
		return refused(err, "let the user that runs berth write to %s, or choose another --data-dir", n.config.DataDir)
	}
	return refused(err, "check that %s is on a disk that is there, writable and not full, or choose another --data-dir", n.config.DataDir)
}

// openGroup opens the stores and Raft's part.
func (n *Node) openGroup() error {
	id := n.identity()
	guard := storage.NewGuard(n.config.timing().Stall, n.failStop)
	guard.Before, guard.OnWrite = n.config.Seams.Write, n.metrics.wrote
	opened := n.noteOpening()
	stores, err := n.dir.OpenStores(id, guard, n.config.Logger.Named("snapshots"))
	opened()
	if err != nil {
		return n.dirError(err)
	}
	if !id.Stores {
		id.Stores = true
		if err := n.saveIdentity(id); err != nil {
			return errors.Join(err, stores.Close())
		}
	}
	if _, bad := stores.Snapshots.Restored(); len(bad) > 0 {
		for id, err := range bad {
			n.config.Logger.Error("a snapshot is damaged; an older one and the log are used", "snapshot", id, "error", err)
		}
	}
	var founders []string
	for _, f := range id.Founders {
		founders = append(founders, f.Server)
	}
	if !slices.Contains(founders, id.Server) {
		founders = nil // it joined what they formed
	}
	g, err := group.Open(group.Config{
		Server: n.config.Name, Cluster: id.Cluster, Seed: rand.Uint64(), Founders: founders, Abstains: func() bool { return n.identity().Joining }, Timing: n.config.timing(),
		FeatureLevel: n.config.Seams.FeatureLevel, MemberTTL: n.config.MemberTTL, ReadLease: n.config.readLease(), Stores: stores, Stream: n.port.Raft(), CloseStreams: n.port.CloseStreams,
		Now: n.config.Seams.Now, OnTenure: n.onTenure, OnMember: n.memberLog.record, Stop: n.failStop,
		Reopen:    func(err error) { n.stop(fmt.Errorf("%w: %w", ErrReopen, err)) },
		Intercept: n.intercept(), Tracer: n.tracing.tracer, Logger: newThrottledLogger(n.config.Logger.Named("raft")),
		SnapshotEntries: n.config.Seams.SnapshotEntries, TrailingLogs: n.config.Seams.SnapshotEntries / 4,
	})
	if err != nil {
		return errors.Join(n.dirError(err), stores.Close())
	}
	n.mu.Lock()
	n.mu.stores, n.mu.group = stores, g
	n.mu.Unlock()
	if !n.config.NoReadLeases {
		n.tasks.Go(func() { n.readLease.Run(n.ctx, g) })
		n.tasks.Go(func() { n.readLease.AckRemovals(n.ctx, g) })
	}
	if n.ctx.Err() != nil { // closed meanwhile; closeParts may not have seen the group
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_ = g.Close(ctx)
	}
	return nil
}

// intercept is the test's hand on Raft's messages, nil when there is none.
func (n *Node) intercept() group.Intercept {
	f := n.config.Seams.Intercept
	if f == nil {
		return nil
	}
	return func(to string, m group.Message, answered bool) error { return f(to, string(m), answered) }
}
