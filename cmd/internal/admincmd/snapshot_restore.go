package admincmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/snapshot"
)

func snapshotRestoreCommand(a *cli.App) *cobra.Command {
	r := &restoreCmd{App: a}
	c := cli.NewCommand("restore FILE", "Create a new cluster from a snapshot file", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		return r.run(args[0])
	})
	c.Long = `Create the data directory for the first server of a new cluster, with the state in the file. Start
that server with berth serve, then join others with empty data directories. No cluster is needed.
Stop all servers of the old cluster first. Changes made after the file was saved are lost.

The new cluster has a new ID and a higher recovery generation, so its epochs are larger than all
earlier ones. Clients and members of the old cluster are rejected with CLUSTER_MISMATCH and must be
restarted. Placements and members are restored from the file. A member that does not rejoin loses
its placements when its lease expires. Sessions and locks are cleared unless --keep-locks is set, in
which case they get a full TTL once the new cluster has a leader.

A holder may still rely on a lock from the old cluster, even one granted after the file was saved.
So the new cluster grants no locks for 6m15s plus the longest lock-delay in the file. Placements are
not delayed. If all old holders have stopped, --holders-ended skips this wait. To end the wait
later, find the placeholder lock with berth lock list and its session with berth lock get, and
release it with berth lock release.

If any snapshot of the old cluster has been restored before, set --above-generation to the
generation of the newest restored cluster, which berth status and berth snapshot inspect show. A
file does not record earlier restores, so resources could otherwise treat that cluster's tokens as
newer.`
	c.Example = `  berth snapshot restore before.berth --name s1 --data-dir /var/lib/berth-2 --dry-run
  berth snapshot restore before.berth --name s1 --data-dir /var/lib/berth-2`
	f := c.Flags()
	f.StringVar(&r.config.Name, "name", "", "name of the new cluster's first server (required)")
	f.StringVar(&r.config.DataDir, "data-dir", "", "data directory to create; must be empty or absent (required)")
	f.Uint16Var(&r.config.AboveGeneration, "above-generation", 0, "make the recovery generation higher than this (default: the file's generation)")
	f.BoolVar(&r.config.KeepLocks, "keep-locks", false, "keep sessions and locks, for holders that will be pointed at the new cluster")
	f.BoolVar(&r.config.HoldersEnded, "holders-ended", false, "grant locks immediately, because all lock holders of the old cluster have stopped")
	f.BoolVar(&r.config.DryRun, "dry-run", false, "check everything and print the result, but write nothing")
	return c
}

// restoreCmd implements berth snapshot restore.
type restoreCmd struct {
	*cli.App
	config raftnode.RestoreConfig
}

func (r *restoreCmd) run(path string) error {
	if err := r.config.Validate(); err != nil {
		return cli.FlagErrors(err)
	}
	info, view, err := openSnapshot(r.App, path)
	if err != nil {
		return err
	}
	r.config.View = view
	restored, err := r.restore(int64(info.Size))
	var refused *raftnode.RefusedError
	switch {
	case errors.As(err, &refused) && errors.Is(err, raftnode.ErrNotEmpty):
		return &cli.ExitError{Status: cli.ExitUsage, Err: refused.Err, Hint: refused.Next}
	case errors.As(err, &refused) && errors.Is(err, raftnode.ErrNotRestorable):
		return &cli.ExitError{Status: cli.ExitCheckFailed, Err: fmt.Errorf("%s: %w", path, refused.Err), Hint: refused.Next}
	case err != nil:
		return err
	}
	done := &apiv1.SnapshotRestore{
		From: info, DryRun: r.config.DryRun, LocksKept: r.config.KeepLocks, Generation: uint32(restored.Cluster.Generation), Server: r.config.Name, DataDir: r.config.DataDir,
		Start: localcluster.Command([]string{"berth", "serve", "--name", r.config.Name, "--data-dir", r.config.DataDir}),
	}
	if !done.DryRun {
		done.Cluster = restored.Cluster.ID
	}
	return r.Printer.Print(done, func(rows *output.Rows) { restoreTable(rows, done, r.config.HoldersEnded) })
}

// restore writes the data directory. size is that of the snapshot file, and estimates the work for
// the progress bars.
func (r *restoreCmd) restore(size int64) (*snapshot.View, error) {
	writing, reading := r.NewByteProgress("writing "+r.config.DataDir, size), r.NewByteProgress("reading it back", size)
	r.config.OnWritten = writing.Add
	r.config.OnRead = func(n int) {
		writing.Done()
		reading.Add(n)
	}
	defer func() {
		writing.Done()
		reading.Done()
	}()
	return raftnode.Restore(r.config)
}

func restoreTable(r *output.Rows, s *apiv1.SnapshotRestore, holdersEnded bool) {
	cluster := s.Cluster
	if s.DryRun {
		r.Line("dry run: nothing was written")
		cluster = "a new ID"
	}
	r.Row("file", s.From.File)
	r.Row("old cluster", fmt.Sprintf("%s, generation %d, index %d", s.From.Cluster, s.From.Generation, s.From.Index))
	r.Row("new cluster", fmt.Sprintf("%s, generation %d", cluster, s.Generation))
	r.Row("placements", phaseCounts(s.From))
	r.Row("members", len(s.From.Members))
	locks := "cleared (--keep-locks keeps them)"
	if s.LocksKept {
		locks = "kept"
	}
	r.Row("locks", fmt.Sprintf("%d in %d sessions, %s", s.From.Locks, s.From.Sessions, locks))
	r.Row("data dir", s.DataDir)
	r.Line("")
	r.Line("Next: stop every server of the old cluster, then start this one, with its addresses:")
	r.Line("  %s", s.Start)
	if !holdersEnded {
		r.Line("It grants no locks for the first minutes, because old holders may still be running: see --holders-ended.")
	}
	r.Line("If the old cluster has been restored before, that cluster's tokens may be larger: see --above-generation.")
	r.Line("Add servers with berth serve --join, new names and empty data directories. Restart all members and clients.")
}
