package admincmd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/backupdir"
	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/snapshot"
)

func snapshotRestoreCommand(a *cli.App) *cobra.Command {
	r := &restoreCmd{App: a}
	args := func(c *cobra.Command, args []string) error {
		if !r.empty {
			return cobra.ExactArgs(1)(c, args)
		}
		if len(args) > 0 {
			return errors.New("--empty takes no file")
		}
		return nil
	}
	c := cli.NewCommand("restore FILE", "Create a new cluster from a snapshot file", args, func(_ context.Context, args []string) error {
		return r.run(args)
	})
	c.Long = `Create the data directory for the first server of a new cluster, with the state in the file. Start
that server with berth serve, then join others with empty data directories. No cluster is needed.
Stop all servers of the old cluster first. Changes made after the file was saved are lost.

FILE may be - for standard input, or a directory of backups for the newest one. It may be compressed
with gzip or zstd. If there is no file at all, --empty creates a cluster without state, whose epochs
are larger than the lost cluster's. A directory is rejected if it has backups of unrelated clusters,
which do not descend from one cluster through restores: name a file then.
If root runs the command, the new files get the owner of --data-dir, or of its parent if it is absent.

The new cluster has a new ID and a higher recovery generation, so its epochs are larger than all
earlier ones. Clients and members of the old cluster are rejected with CLUSTER_MISMATCH and must be
restarted. Placements and members are restored from the file. A member that does not rejoin loses
its placements when its lease expires. Sessions and locks are cleared unless --keep-locks is set, in
which case they get a full TTL once the new cluster has a leader.

A holder may still rely on a lock from the old cluster, even one granted after the file was saved.
So the new cluster grants no locks for 6m15s plus the longest lock-delay in the file. Placements wait
for one member lease. If all old holders have stopped, --holders-ended skips the wait for locks. To end it
later, find the placeholder lock with berth lock list and its session with berth lock get, and
release it with berth lock release.

The new epochs follow this machine's clock, so a later restore has larger ones. The generation is
also above those of the .berth files beside FILE, and of the earlier restores that are recorded in
its directory. If another restored cluster has a higher generation than --dry-run shows, pass that
in --above-generation. It must be below 32767, because larger epochs do not fit into the BIGINT of
SQL fencing.`
	c.Example = `  berth snapshot restore before.berth --name s1 --data-dir /var/lib/berth --dry-run
  berth snapshot restore before.berth --name s1 --data-dir /var/lib/berth
  berth snapshot restore --empty --name s1 --data-dir /var/lib/berth`
	f := c.Flags()
	f.StringVar(&r.config.Name, "name", "", "name of the new cluster's first server (required)")
	f.StringVar(&r.config.DataDir, "data-dir", "", "data directory to create; must be empty or absent (required)")
	f.Uint16Var(&r.config.AboveGeneration, "above-generation", 0,
		"make the recovery generation higher than this (default: it follows the clock)")
	f.BoolVar(&r.config.KeepLocks, "keep-locks", false, "keep sessions and locks, for holders that will be pointed at the new cluster")
	f.BoolVar(&r.config.HoldersEnded, "holders-ended", false,
		"grant locks immediately, because all lock holders of the old cluster have stopped")
	f.BoolVar(&r.empty, "empty", false, "restore no file, and start without state")
	cli.IgnoreEnvironment(f, "empty")
	f.BoolVar(&r.config.DryRun, "dry-run", false, "check everything and print the result, but write nothing")
	return c
}

// restoreCmd implements berth snapshot restore.
type restoreCmd struct {
	*cli.App
	config raftnode.RestoreConfig
	empty  bool
}

func (r *restoreCmd) run(args []string) error {
	if err := r.config.Validate(); err != nil {
		return cli.FlagErrors(err)
	}
	info, view, err := r.source(args)
	if err != nil {
		return err
	}
	r.config.View = view
	var dirs []backupdir.Dir
	if !r.empty && info.File != source.Stdio {
		dirs = backupdir.Of(info.File)
	}
	for _, dir := range dirs {
		r.skipTakenGenerations(dir)
		r.keepLaterRevocations(dir)
		r.awaitLaterLease(dir)
	}
	restored, err := r.restore(int64(info.Size))
	refused, isRefused := errors.AsType[*raftnode.RefusedError](err)
	switch {
	case isRefused && errors.Is(err, raftnode.ErrNotEmpty):
		return &cli.ExitError{Status: cli.ExitUsage, Err: refused.Err, Hint: refused.Next}
	case isRefused && errors.Is(err, raftnode.ErrNotRestorable):
		return &cli.ExitError{Status: cli.ExitCheckFailed, Err: fmt.Errorf("%s: %w", info.File, refused.Err), Hint: refused.Next}
	case err != nil:
		return err
	}
	if restored.Cluster.Generation > fsm.GenerationMaxSQL {
		r.Note(fmt.Sprintf("the epochs of generation %d do not fit into a BIGINT, so SQL fencing rejects them",
			restored.Cluster.Generation))
	}
	if !r.config.DryRun && len(dirs) > 0 {
		if err := dirs[0].RecordRestore(restored.Cluster.Generation); err != nil {
			r.Note(fmt.Sprintf("cannot record this restore beside the file: %v", err))
		}
	}
	done := &apiv1.SnapshotRestore{
		From:       info,
		DryRun:     r.config.DryRun,
		LocksKept:  r.config.KeepLocks,
		Generation: uint32(restored.Cluster.Generation),
		Server:     r.config.Name,
		DataDir:    r.config.DataDir,
		Start:      localcluster.Command([]string{"berth", "serve", "--name", r.config.Name, "--data-dir", r.config.DataDir}),
	}
	if !done.DryRun {
		done.Cluster = restored.Cluster.ID
	}
	return r.Printer.Print(done, func(rows *output.Rows) { r.table(rows, done) })
}

// skipTakenGenerations raises the new generation above all that dir shows.
func (r *restoreCmd) skipTakenGenerations(dir backupdir.Dir) {
	taken, path := dir.HighestGeneration()
	if taken > max(r.config.AboveGeneration, r.config.View.Cluster.Generation) {
		r.config.AboveGeneration = taken
		r.Note(fmt.Sprintf("%s shows that generation %d is taken, so the new one is higher", path, taken))
	}
}

// source returns the state to restore, and its summary.
func (r *restoreCmd) source(args []string) (*apiv1.SnapshotInfo, *snapshot.View, error) {
	if !r.empty {
		if err := refuseUnrelated(args[0]); err != nil {
			return nil, nil, err
		}
		return openSnapshot(r.App, args[0])
	}
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(1, 1)
	e.SetCluster(snapshot.Cluster{ID: "lost", Seed: rand.Uint64(), FeatureLevel: fsm.FeatureLevel})
	e.SetDefaultStrategy(placement.Balanced{}.Name())
	return &apiv1.SnapshotInfo{File: "--empty", Generation: uint32(r.config.AboveGeneration)}, e.Publish(), nil
}

// refuseUnrelated returns an error if path is a directory with backups of unrelated clusters. The one that
// saved last may be an empty cluster, which the servers formed after they had lost their disks.
func refuseUnrelated(path string) error {
	newest := backupdir.Dir(path).Unrelated()
	if path == source.Stdio || newest == nil {
		return nil
	}
	return &cli.ExitError{
		Status: cli.ExitUsage,
		Err: fmt.Errorf("%s has backups of unrelated clusters, and the last one to save may be empty; the newest of each is:\n%s",
			path, strings.Join(newest, "\n")),
		Hint: "compare them with berth snapshot inspect FILE, and restore the file that has your data",
	}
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

func (r *restoreCmd) table(rows *output.Rows, s *apiv1.SnapshotRestore) {
	cluster := s.Cluster
	if s.DryRun {
		rows.Line("dry run: nothing was written")
		cluster = "a new ID"
	}
	if !r.empty {
		rows.Row("file", s.From.File)
		rows.Row("old cluster", fmt.Sprintf("%s, generation %d, index %d", s.From.Cluster, s.From.Generation, s.From.Index))
	}
	rows.Row("new cluster", fmt.Sprintf("%s, generation %d", cluster, s.Generation))
	rows.Row("placements", phaseCounts(s.From))
	rows.Row("members", len(s.From.Members))
	if s.From.Alarms > 0 {
		rows.Row("alarms", fmt.Sprintf("%d; any that were set after the save are lost", s.From.Alarms))
	}
	if n := r.config.View.RevokedCount(); n > 0 {
		rows.Row("revoked certificates", n)
	}
	locks := "cleared (--keep-locks keeps them)"
	if s.LocksKept {
		locks = "kept"
	}
	rows.Row("locks", fmt.Sprintf("%d in %d sessions, %s", s.From.Locks, s.From.Sessions, locks))
	rows.Row("data dir", s.DataDir)
	rows.Line("")
	rows.Line("Next: stop every server of the old cluster, then start this one: its service, or this command with its addresses:")
	rows.Line("  %s", s.Start)
	if !s.DryRun && ownedByRoot(s.DataDir) {
		rows.Line("The directory's owner is root. If the server runs as another user, give it to that user with chown -R.")
	}
	if !r.config.HoldersEnded {
		rows.Line("It grants no locks for the first minutes, because old holders may still be running: see --holders-ended.")
	}
	rows.Line("Add servers with berth serve --join and empty data directories; they may keep their old names. " +
		"Restart all members and clients.")
}

func ownedByRoot(path string) bool {
	about, err := os.Stat(path)
	return err == nil && about.Sys().(*syscall.Stat_t).Uid == 0
}
