package admincmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
)

// Snapshot returns the command berth snapshot.
func Snapshot(a *cli.App) *cobra.Command {
	inspect := cli.NewCommand("inspect FILE", "Show the contents of a snapshot file", cobra.ExactArgs(1),
		func(_ context.Context, args []string) error {
			info, err := ReadSnapshot(a, args[0])
			if err != nil {
				return err
			}
			return a.Printer.Print(info, func(r *output.Rows) { snapshotTable(r, info) })
		})
	inspect.Long = `Summarize the contents of a snapshot file. The whole file is read and checked, as by verify. No
cluster is needed. FILE may be - for standard input, or a directory of backups for the newest one.`
	verify := cli.NewCommand("verify FILE", "Check a snapshot file", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		info, err := ReadSnapshot(a, args[0])
		if err != nil {
			return err
		}
		return a.Printer.Print(info, func(r *output.Rows) {
			r.Line("%s is intact: all checksums are valid, and the state matches its digest, %s", info.File, info.Digest)
		})
	})
	verify.Long = `Check every checksum and record of a snapshot file, and that the state matches the digest in the
file. No cluster is needed. The exit status is 8 if the file is corrupt or truncated. FILE may be
- for standard input, or a directory of backups for the newest one. It may be compressed with gzip
or zstd.`
	return cli.NewGroup("snapshot", "Save, inspect, compare and restore snapshot files",
		snapshotSaveCommand(a), inspect, verify, snapshotDiffCommand(a), snapshotRestoreCommand(a))
}
