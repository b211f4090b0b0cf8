package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	snapshotBytesDefault   = 64 << 20
	snapshotEntriesDefault = 1 << 16
	snapshotCheckInterval  = time.Second
	// snapshotBackoffMax is the longest time between attempts while snapshots fail.
	snapshotBackoffMax = 30 * time.Second
	// snapshotTurn is the length of a server's turn if the state has at most snapshotBytesDefault.
	// A snapshot starts in the first half, so it ends within the turn if it writes 16 MiB a second.
	snapshotTurn = 8 * time.Second
	// finalSnapshotTimeout is how long a snapshot may delay a shutdown.
	finalSnapshotTimeout = 3 * time.Second
)

// snapshotPolicy decides when a server takes a snapshot.
//
// A snapshot is due when the log has grown enough since the last one, in bytes (the cost of storing
// it) or in entries (the cost of replaying it). Both thresholds grow with the state, so that
// snapshots take a constant share of the work. The servers then take turns by the wall clock, so
// that the others serve at full speed. Wrong clocks only let snapshots overlap.
type snapshotPolicy struct {
	// bytes and entries replace the default thresholds for a small state. If either is set, the
	// server does not wait for its turn.
	bytes, entries uint64
}

// snapshotState is the input of a snapshotPolicy.
type snapshotState struct {
	logBytes, logEntries uint64 // since the last snapshot
	size                 uint64 // of the last snapshot
	rank, servers        int    // this server's position among all servers; -1 if it is not one of them
	now                  time.Time
}

// due reports whether the server should start a snapshot now.
func (p snapshotPolicy) due(s snapshotState) bool {
	scale := max(1, float64(s.size)/snapshotBytesDefault)
	growth := max(
		float64(s.logBytes)/float64(cmp.Or(p.bytes, snapshotBytesDefault)),
		float64(s.logEntries)/float64(cmp.Or(p.entries, snapshotEntriesDefault))) / scale
	switch {
	case growth < 1:
		return false
	case p != snapshotPolicy{}, s.servers < 2, s.rank < 0:
		return true
	case growth >= 2-float64(s.rank)/float64(2*s.servers):
		return true // the log grows too fast to wait; this limit differs between servers too
	}
	// A power of two, so that servers whose last snapshots differ a little agree on the length.
	turn := snapshotTurn << bits.Len64((max(s.size, 1)-1)/snapshotBytesDefault)
	phase := time.Duration(s.now.UnixNano()) % (turn * time.Duration(s.servers))
	return int(phase/turn) == s.rank && phase%turn < turn/2
}

// snapshotWhenDue takes the snapshots that the policy asks for, and retries those that fail. If the
// last snapshot is corrupt, it takes another immediately: the state in memory is intact, and a
// follower may be waiting for a snapshot.
func (g *Group) snapshotWhenDue(ctx context.Context) {
	policy := snapshotPolicy{g.config.SnapshotBytes, g.config.SnapshotEntries}
	log, snapshots := g.config.Stores.Log, g.config.Stores.Snapshots
	// since is AppendedBytes at the snapshot with index last. The log found at startup counts,
	// because a server may restart often.
	since, last := uint64(0), snapshots.Newest().Load()
	for interval := snapshotCheckInterval; ; {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
		applied, newest, appended := g.raft.AppliedIndex(), snapshots.Newest().Load(), log.AppendedBytes()
		if newest != last { // the leader has installed one
			since, last = appended, newest
		}
		servers := g.Servers()
		state := snapshotState{
			logBytes: appended - since, logEntries: applied - min(applied, newest), size: snapshots.Size(), now: time.Now(),
			servers: len(servers), rank: slices.IndexFunc(servers, func(s Server) bool { return s.Name == g.config.Server }),
		}
		if damage := snapshots.Damaged(); damage != nil && applied >= newest {
			g.config.Logger.Warn("the newest snapshot is corrupt; taking a new one", "error", damage)
		} else if applied <= newest || !policy.due(state) {
			interval = snapshotCheckInterval
			continue
		}
		if err := g.TakeSnapshot(); err != nil {
			interval = min(2*interval, snapshotBackoffMax)
			continue
		}
		since, last, interval = appended, snapshots.Newest().Load(), snapshotCheckInterval
	}
}

// replayOutweighsSnapshot reports whether a restart is quicker with a further snapshot than with the
// replay of some commands. A command costs about four times as much as the saving of a placement, and
// a few of them take no time that matters.
func replayOutweighsSnapshot(commands, placements uint64) bool {
	return commands >= max(snapshotEntriesDefault, placements/4)
}

// takeFinalSnapshot spares the next start a long replay. If it stops waiting, the shutdown aborts the
// snapshot, and the log still has everything.
func (g *Group) takeFinalSnapshot(ctx context.Context) {
	settled, pending := g.View().Count()
	commands := g.machine.applied.Load() - g.snapshotCommands.Load()
	if !replayOutweighsSnapshot(commands, uint64(settled+pending)) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, finalSnapshotTimeout)
	defer cancel()
	g.tasks.Go(func() {
		defer cancel()
		_ = g.TakeSnapshot() // it logs the error
	})
	<-ctx.Done()
}

// TakeSnapshot writes a snapshot to disk, compacts the log, and waits for both. It is not an error
// if there is nothing new, or if the leader has installed a newer snapshot in the meantime.
func (g *Group) TakeSnapshot() error {
	applied, commands := g.raft.AppliedIndex(), g.machine.applied.Load()
	err := g.raft.Snapshot().Error()
	if err == nil {
		g.snapshotCommands.Store(commands)
	}
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) && g.config.Stores.Snapshots.Newest().Load() < applied {
		g.config.Logger.Warn("snapshot failed; the log grows until a retry succeeds", "error", err)
		return fmt.Errorf("take snapshot: %w", err)
	}
	return nil
}
