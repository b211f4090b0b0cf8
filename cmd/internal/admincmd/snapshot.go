package admincmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
)

// saveCmd implements berth snapshot save.
type saveCmd struct {
	*cli.App
}

// Snapshot returns the command berth snapshot.
func Snapshot(a *cli.App) *cobra.Command {
	cmd := &saveCmd{App: a}
	var (
		force   bool
		dataDir string
	)
	save := cli.NewCommand("save FILE", "Save the cluster's state to a file", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
		if dataDir != "" {
			return cmd.save(args[0], force, func(w io.Writer) error { return cmd.copyDataDir(w, dataDir) })
		}
		return a.WithClient(func(c *lookupclient.Client) error {
			return cmd.save(args[0], force, func(w io.Writer) error { return cmd.copyState(ctx, c, w, filepath.Base(args[0])) })
		})
	})
	save.Long = `Save the whole state to a file, as of a log index at least as recent as the call. The file appears
only after it has been completely written and verified.

With --data-dir, the state is read from the data directory of a stopped server, and no cluster is
needed. Use this if a majority of the disks is lost: save each remaining disk, choose the file with
the highest term (and then the highest index), and create a new cluster from it with berth snapshot
restore. Changes that were only on the lost disks are lost.`
	save.Example = `  berth snapshot save before.berth
  berth snapshot save left.berth --data-dir /var/lib/berth`
	save.Flags().BoolVar(&force, "force", false, "overwrite an existing file")
	save.Flags().StringVar(&dataDir, "data-dir", "", "read the data directory of a stopped server instead of the cluster (ignores BERTH_DATA_DIR)")
	// BERTH_DATA_DIR usually names the directory of a running server
	cli.IgnoreEnvironment(save.Flags(), "data-dir")
	a.AddClientFlags(save)
	inspect := cli.NewCommand("inspect FILE", "Show the contents of a snapshot file", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		info, err := ReadSnapshot(a, args[0])
		if err != nil {
			return err
		}
		return a.Printer.Print(info, func(r *output.Rows) { snapshotTable(r, info) })
	})
	inspect.Long = `Summarize the contents of a snapshot file. The whole file is read and checked, as by verify. No
cluster is needed.`
	verify := cli.NewCommand("verify FILE", "Check a snapshot file", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		info, err := ReadSnapshot(a, args[0])
		if err != nil {
			return err
		}
		return a.Printer.Print(info, func(r *output.Rows) {
			r.Line("%s is intact: all checksums are valid, and the state matches its digest, %s", args[0], info.Digest)
		})
	})
	verify.Long = `Check every checksum and record of a snapshot file, and that the state matches the digest in the
file. No cluster is needed. The exit status is 8 if the file is corrupt or truncated.`
	return cli.NewGroup("snapshot", "Save, inspect, compare and restore snapshot files", save, inspect, verify, snapshotDiffCommand(a), snapshotRestoreCommand(a))
}

// save creates a snapshot file atomically, with the content that write produces.
func (cmd *saveCmd) save(path string, force bool, write func(io.Writer) error) (err error) {
	if path == "-" {
		return cli.Usagef("cannot write a snapshot to standard output, because it is read back and verified: specify a file")
	}
	switch about, err := os.Lstat(path); {
	case err != nil: // the file does not exist, or a later step reports the error
	case !about.Mode().IsRegular():
		return cli.Usagef("%s already exists and is not a regular file: choose another path", path)
	case !force:
		return existsError(path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return fmt.Errorf("cannot create %s: %w", path, errors.Unwrap(err))
	}
	defer func() { err = errors.Join(err, f.Close(), removeIfExists(f.Name())) }()
	if err := write(f); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	info, err := ReadSnapshot(cmd.App, f.Name())
	if err != nil {
		return err
	}
	if err := linkOrRename(f.Name(), path, force); err != nil {
		return err
	}
	info.File = path
	return cmd.Printer.Print(info, func(r *output.Rows) { snapshotTable(r, info) })
}

// copyState writes the cluster's state to w. name labels the progress bar.
func (cmd *saveCmd) copyState(ctx context.Context, c *lookupclient.Client, w io.Writer, name string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	state, err := openStateStream(ctx, cmd.App, c)
	if err != nil {
		return err
	}
	bar := cmd.NewByteProgress("saving "+name, 0)
	defer bar.Done()
	_, err = io.Copy(io.MultiWriter(w, bar), state)
	return err
}

// copyDataDir writes the state in a server's data directory to w.
func (cmd *saveCmd) copyDataDir(w io.Writer, dataDir string) error {
	bar := cmd.NewByteProgress("reading "+dataDir, 0)
	v, err := raftnode.ReadState(dataDir, bar.Add)
	bar.Done()
	if err != nil {
		return err
	}
	return v.Encode(w)
}

func existsError(path string) error {
	return cli.Usagef("%s already exists: choose another path, or use --force", path)
}

// linkOrRename makes file available as path. If path was created in the meantime, it is overwritten
// only with force, or if the file system has no hard links.
func linkOrRename(file, path string, force bool) error {
	if !force {
		err := os.Link(file, path)
		if errors.Is(err, os.ErrExist) {
			return existsError(path)
		}
		if err == nil {
			return nil // the caller removes the temporary name
		}
	}
	return os.Rename(file, path)
}

func removeIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
