package faultcmd

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// processCommands returns the hidden commands with which berth fault starts the processes of a
// run other than its servers.
func processCommands(a *cli.App) []*cobra.Command {
	var m jepsenlite.MemberConfig
	member := cli.NewCommand("member", "Run a member for a fault test", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return cli.DuringShutdown(jepsenlite.RunMember(ctx, m, func() { printJoined(a, m.Name) }))
	})
	var l jepsenlite.LockerConfig
	locker := cli.NewCommand("locker", "Run a lock holder for a fault test", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return cli.DuringShutdown(jepsenlite.RunLocker(ctx, l, func() { printJoined(a, l.Name) }))
	})
	var k jepsenlite.ClientProcessConfig
	clientProc := cli.NewCommand("asker", "Run clients for a fault test", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return cli.DuringShutdown(jepsenlite.RunClientProcess(ctx, k, func() { printJoined(a, k.Name) }))
	})
	disk := cli.NewCommand("disk", "Serve a file system that simulates power loss", cobra.NoArgs, func(context.Context, []string) error {
		return jepsenlite.ServeDisk(os.Stdin, a.Out)
	})
	service := cli.NewCommand("service CONFIG", "Run the service behind an agent of a fault test", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return cli.DuringShutdown(jepsenlite.RunService(ctx, args[0]))
		})
	sweep := cli.NewCommand("sweep MARK", "Kill the processes of berth fault app when it has exited", cobra.ExactArgs(1),
		func(_ context.Context, args []string) error {
			return jepsenlite.CleanUpApp(a.In, args[0])
		})
	var unguarded string // clients accept --resource but do not use it
	for _, x := range []struct {
		c                   *cobra.Command
		name, resource, dir *string
		start               *int64
		servers             *[]string
	}{
		{member, &m.Name, &m.Resource, &m.Dir, &m.Start, &m.Servers}, {locker, &l.Name, &l.Resource, &l.Dir, &l.Start, &l.Servers},
		{clientProc, &k.Name, &unguarded, &k.Dir, &k.Start, &k.Servers},
	} {
		f := x.c.Flags()
		f.StringVar(x.name, "name", "", "name of the process")
		f.StringVar(x.resource, "resource", "", "socket of the fenced resource")
		f.StringVar(x.dir, "dir", "", "directory to write the history to")
		f.Int64Var(x.start, "start", 0, "start of the run, on the machine's monotonic clock")
		f.StringSliceVar(x.servers, "servers", nil, "gRPC addresses of the servers")
	}
	cli.AddTLSFlags(member.Flags(), &m.TLS)
	cli.AddTLSFlags(locker.Flags(), &l.TLS)
	cli.AddTLSFlags(clientProc.Flags(), &k.TLS)
	member.Flags().StringSliceVar(&m.Kinds, "kinds", nil, "kinds to host")
	cli.SetSyntax(member.Flags(), cli.Words, "kinds")
	member.Flags().StringVar(&m.Summons, "summons", "", "kind whose identities the member activates on its own")
	member.Flags().BoolVar(&m.Timers, "timers", false, "host timers, which set alarms")
	member.Flags().BoolVar(&m.Counters, "counters", false, "host counters, and send them requests")
	member.Flags().BoolVar(&m.Unclaimed, "unclaimed", false, "load counters without raising their fence, which loses updates")
	member.Flags().StringVar(&m.Chats, "chats", "", "host chats, and serve their streams on this IP address")
	member.Flags().StringVar(&m.Jobs, "jobs", "", "host the jobs and reminders of an incident, whose database listens on this socket")
	member.Flags().BoolVar(&m.Light, "light", false, "check ownership a tenth as often")
	member.Flags().StringVar(&m.RunDir, "run-dir", "", "directory that a reaper watches")
	f := locker.Flags()
	f.StringSliceVar(&l.Locks, "locks", nil, "locks to compete for")
	f.StringSliceVar(&l.Careless, "careless", nil,
		"lock holders that each keep one contended lock and write without checking that they still hold it")
	f.StringSliceVar(&l.Pinned, "pinned", nil, "lock holders that each keep one contended lock")
	f.DurationVar(&l.TTL, "ttl", 2*time.Second, "session TTL")
	f.Uint64Var(&l.Seed, "seed", 0, "seed for the workload")
	f = clientProc.Flags()
	f.StringVar(&k.Kind, "kind", "", "kind of the identities to use")
	f.StringSliceVar(&k.Members, "members", nil, "members to move identities to")
	f.DurationVar(&k.Every, "every", time.Second, "mean time between two operations of a client")
	f.Uint64Var(&k.Seed, "seed", 0, "seed for the workload")
	all := []*cobra.Command{member, locker, clientProc, disk, service, sweep}
	for _, c := range all {
		c.Hidden = true
	}
	return all
}

// printJoined reports that a process of a fault test has joined the cluster.
func printJoined(a *cli.App, name string) {
	_ = a.Printer.Print(struct {
		Joined string `json:"joined"`
	}{name}, func(r *output.Rows) { r.Line("%s joined", name) })
}
