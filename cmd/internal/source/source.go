// Package source selects the state that a command reads: the cluster's, one server's (--consistency
// stale) or a file's (--snapshot). The command makes the same calls in each case.
//
// A file is verified and loaded whole, and then served by a server's own handlers, so its filters and
// errors are those of a cluster.
package source

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
)

// Flags holds --consistency and --snapshot.
type Flags struct {
	set         *pflag.FlagSet
	consistency string
	path        string
}

// AddTo adds both flags to a command. They ignore the environment, because a variable that is meant for
// another command must not make this one read an old state.
func (f *Flags) AddTo(c *cobra.Command) {
	f.AddConsistencyTo(c)
	f.set.StringVar(&f.path, "snapshot", "", "read this snapshot file, or the newest backup in this directory, instead of the cluster")
	cli.IgnoreEnvironment(f.set, "snapshot")
}

// AddConsistencyTo adds only --consistency.
func (f *Flags) AddConsistencyTo(c *cobra.Command) {
	f.set = c.Flags()
	f.set.StringVar(&f.consistency, "consistency", "leased",
		"consistency level: leased or leader (linearizable), or stale (needs no majority, and may be old)")
	cli.SetEnum(f.set, "consistency", "leased", "leader", "stale")
	cli.IgnoreEnvironment(f.set, "consistency")
}

// Level returns the consistency level of the command's reads. A file is always stale.
func (f *Flags) Level() (apiv1.Level_Name, error) {
	level := apiv1.Level_Name(apiv1.Level_Name_value[strings.ToUpper(f.consistency)])
	switch {
	case level == apiv1.Level_UNSPECIFIED:
		return 0, cli.Usagef("invalid --consistency %q: must be leased, leader or stale", f.consistency)
	case f.path != "":
		return apiv1.Level_STALE, nil
	}
	return level, nil
}

// IsStale reports whether the command reads a state that may be old.
func (f *Flags) IsStale() bool {
	level, _ := f.Level()
	return level == apiv1.Level_STALE
}

// Read calls query with a connection to the selected state. If that may be old, a note says so.
func (f *Flags) Read(a *cli.App, query func(grpc.ClientConnInterface) error) error {
	if _, err := f.Level(); err != nil {
		return err
	}
	if f.set.Changed("snapshot") {
		return f.readFile(a, query)
	}
	return a.WithClient(func(c *lookupclient.Client) error {
		if !f.IsStale() {
			return query(c.Conn())
		}
		conn := &staleConn{ClientConnInterface: c.Conn()}
		return conn.run(a, query, describeServer)
	})
}

func (f *Flags) readFile(a *cli.App, query func(grpc.ClientConnInterface) error) error {
	if f.path == "" {
		return cli.Usagef(`invalid --snapshot "": must name a file or a directory`)
	}
	if stdin := f.set.Lookup("stdin"); f.path == Stdio && stdin != nil && stdin.Value.String() == "true" {
		return cli.Usagef("--snapshot - cannot be combined with --stdin")
	}
	file, err := ReadFile(a, f.path)
	if err != nil {
		return err
	}
	v := file.View
	// The ID of a context does not count: an old backup may belong to the cluster before a restore.
	if want := a.ExpectedCluster(); f.set.Changed("cluster") && want != "" && want != v.Cluster.ID {
		return &lookupclient.Error{
			Reason:  apiv1.ReasonClusterMismatch,
			Message: fmt.Sprintf("%s belongs to cluster %s, but --cluster is %.80q", file.Path, v.Cluster.ID, want),
		}
	}
	conn := &staleConn{ClientConnInterface: raftnode.SnapshotConn(v)}
	return conn.run(a, query, func(*apiv1.Read) string { return file.Origin() })
}

// OneServer is the origin of a stale state if the server's name is unknown.
const OneServer = "the state of one server"

func describeServer(r *apiv1.Read) string {
	if r.ServedBy == "" {
		return OneServer
	}
	return "the state of " + r.ServedBy
}

// NoteStale tells the user where a result comes from, and that it may be old.
func NoteStale(a *cli.App, origin string, index uint64) {
	a.Note(fmt.Sprintf("this is %s, at index %d; it may be old", origin, index))
}
