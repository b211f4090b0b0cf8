package servecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/telemetry"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
)

// devKinds lists the kinds that the demo members host by default.
var devKinds = []string{"cart", "room", "device", "file"}

// Dev returns the command berth dev.
func Dev(a *cli.App) *cobra.Command {
	d := &devCmd{App: a}
	var c *cobra.Command
	c = cli.NewCommand("dev", "Run a local cluster of servers and demo members", cli.OnlySubcommands,
		func(ctx context.Context, _ []string) error {
			d.config.FixedPort, d.config.FixedServers = c.Flags().Changed("port"), c.Flags().Changed("servers")
			return d.run(ctx)
		})
	f := c.Flags()
	f.IntVar(&d.config.Servers, "servers", 3, "number of servers")
	f.IntVar(&d.config.Hosts, "hosts", 3, "number of demo members")
	f.StringSliceVar(&d.config.Kinds, "kinds", devKinds, "kinds that the demo members host")
	cli.SetSyntax(f, cli.Words, "kinds")
	f.IntVar(&d.config.Port, "port", localcluster.PortDefault,
		"first port; server N uses three ports from PORT+10·(N-1) (0: any free ports); if set, a port in use is an error")
	f.BoolVar(&d.config.Ephemeral, "ephemeral", false, "remove the data when the cluster stops")
	addOTLPFlag(f, &d.config.OTLP)
	f.BoolVar(&d.config.Detach, "detach", false, "return when the cluster is ready and leave it running in the background")
	c.Long = `Run a cluster on this machine: three servers and three demo members, each in its own process, on
loopback addresses. Other berth commands find it automatically.

Ctrl-C stops the cluster and keeps its data for the next start. The demo members leave gracefully
and release their identities, so those have to be placed again.

If the cluster is running, berth dev starts its servers and members that have exited, each with its
previous arguments. Without --detach, it then stays in the foreground, and Ctrl-C stops the whole cluster.

With -o json, the addresses of all processes are printed as one document once the cluster is ready.`
	c.Example = `  berth dev
  berth dev --detach && berth place cart/42 && berth dev stop`
	stop := cli.NewCommand("stop", "Stop the cluster", cobra.NoArgs, func(context.Context, []string) error { return d.stop() })
	status := cli.NewCommand("status", "Show the cluster's processes", cobra.NoArgs, d.status)
	reset := cli.NewCommand("reset", "Stop the cluster and remove its data", cobra.NoArgs,
		func(context.Context, []string) error { return d.reset() })
	c.AddCommand(stop, status, reset)
	for _, each := range []*cobra.Command{c, stop, status, reset} {
		each.Flags().StringVar(&d.dir, "data-dir", "",
			"directory of the cluster (default: berth/dev below $XDG_DATA_HOME or ~/.local/share)")
	}
	return c
}

// devCmd implements berth dev and its subcommands.
type devCmd struct {
	*cli.App
	config localcluster.Config
	dir    string
}

// devState is the output of berth dev and berth dev status.
type devState struct {
	Servers []localcluster.Server `json:"servers"`
	Hosts   []localcluster.Host   `json:"hosts"`
}

func (d *devCmd) run(ctx context.Context) error {
	if err := telemetry.CheckEndpoint(d.config.OTLP); err != nil {
		return cli.Usagef("invalid --otlp-endpoint %w", err)
	}
	d.config.Dir = d.startDirectory()
	d.config.Note = d.Logf
	c, err := localcluster.Start(ctx, d.config)
	if err != nil {
		return d.startError(err)
	}
	if err := d.printReady(c.State()); err != nil {
		return errors.Join(err, c.Stop())
	}
	if file, err := cli.LoadContexts(); err == nil && file.Current != "" {
		d.Note("commands use the context " + file.Current + ", not this cluster, until you run: berth context use " + cli.NoContext)
	}
	if d.config.Detach {
		d.Logf("\nThe cluster is running in the background: berth dev status%[1]s, berth dev stop%[1]s.", d.dirFlag())
		return nil
	}
	andData := " and keeps its data; berth dev reset removes it"
	if c.State().Ephemeral {
		andData = " and removes its data"
	}
	d.Logf("\nCtrl-C stops the cluster%s.", andData)
	d.waitForProcesses(ctx, c)
	d.Logf("stopping …")
	return cli.DuringShutdown(c.Stop())
}

// startDirectory returns the directory of the cluster to start. Without --data-dir, only one cluster
// may run, because other commands must find it.
func (d *devCmd) startDirectory() string {
	if d.dir == "" && d.config.Ephemeral && localcluster.Running() == nil {
		return localcluster.EphemeralDir()
	}
	return d.directory()
}

// dirFlag returns the flag, if any, with which another berth dev finds this cluster.
func (d *devCmd) dirFlag() string {
	if d.dir == "" {
		return ""
	}
	return " --data-dir " + safetext.Shell(d.dir)
}

// startError adds an exit status and a hint to an error of [localcluster.Start].
func (d *devCmd) startError(err error) error {
	_, isTaken := errors.AsType[*localcluster.PortsTakenError](err)
	switch {
	case isTaken:
		return &cli.ExitError{Status: cli.ExitOther, Err: err, Hint: "choose another --port, or omit it to use free ports"}
	case errors.Is(err, localcluster.ErrRunning):
		return &cli.ExitError{Status: cli.ExitOther, Err: err, Hint: "berth dev status shows it, berth dev stop stops it"}
	case errors.Is(err, localcluster.ErrExited):
		return &cli.ExitError{
			Status: cli.ExitOther,
			Err:    err,
			Hint:   "if the cluster's data is no longer usable, remove it with berth dev reset",
		}
	case errors.Is(err, localcluster.ErrSize):
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	case errors.Is(err, localcluster.ErrForeignFiles):
		return &cli.ExitError{Status: cli.ExitUsage, Err: err, Hint: "choose another --data-dir"}
	}
	return err
}

// printReady prints the cluster's addresses and some commands to try.
func (d *devCmd) printReady(s localcluster.State) error {
	err := d.Printer.Print(devState{s.Servers, s.Hosts}, func(r *output.Rows) { devTable(r, &s) })
	if err != nil || d.Printer.Format != output.Table {
		return err
	}
	d.Logf("\ndata and logs in %s; loopback only, no encryption", s.Directory)
	d.Logf("web console at http://%s/console/", s.Servers[0].HTTP)
	if d.dir != "" {
		d.Logf("\n  export BERTH_SERVER=%s", safetext.Shell(strings.Join(s.Addresses(), ",")))
	}
	if len(s.Hosts) == 0 { // nothing could be placed
		d.Logf("\nTry:  berth status")
		return nil
	}
	id := s.Kinds
	if len(id) == 0 {
		id = devKinds
	}
	d.Logf(`
Try:  berth place %[1]s/42
      berth lookup %[1]s/42
      curl http://%[2]s/v1/placements/%[1]s/42
      berth status`, id[0], s.Servers[0].HTTP)
	return nil
}

func devTable(r *output.Rows, s *localcluster.State) {
	number := func(pid int) string {
		if pid == 0 {
			return "stopped"
		}
		return fmt.Sprint(pid)
	}
	r.Row("NAME", "ROLE", "PID", "GRPC", "HTTP", "RAFT")
	for _, x := range s.Servers {
		r.Row(x.Name, x.Role, number(x.PID), x.GRPC, "http://"+x.HTTP, x.Raft)
	}
	for _, h := range s.Hosts {
		r.Row(h.Name, "member", number(h.PID), "", "", "")
	}
}

// revivedPoll is how often berth dev checks the processes that another berth dev has started.
const revivedPoll = 200 * time.Millisecond

// waitForProcesses reports each of its own processes that exits. It returns when ctx is done, or no
// process of the cluster is running.
func (d *devCmd) waitForProcesses(ctx context.Context, c *localcluster.Cluster) {
	ended := make(chan *localcluster.Process)
	for _, p := range slices.Concat(c.Servers, c.Hosts) {
		go func() {
			select {
			case <-p.Done():
				select {
				case ended <- p:
				case <-ctx.Done():
				}
			case <-ctx.Done():
			}
		}()
	}
	for range len(c.Servers) + len(c.Hosts) {
		select {
		case p := <-ended:
			d.Logf("%s exited. To start it again, run in another terminal: berth dev --detach%s", p.Name, d.dirFlag())
		case <-ctx.Done():
			return
		}
	}
	for c.IsRunning() {
		if !ctxtime.Wait(ctx, revivedPoll) {
			return
		}
	}
}

// directory returns the cluster directory that the subcommands act on.
func (d *devCmd) directory() string {
	if d.dir != "" {
		return d.dir
	}
	if s := localcluster.Running(); s != nil {
		return s.Directory
	}
	return localcluster.DefaultDir()
}

func (d *devCmd) stop() error {
	dir := d.directory()
	ran, err := localcluster.Stop(dir)
	if err != nil {
		return noClusterError(err)
	}
	if !ran {
		d.Logf("the cluster in %s was not running", dir)
	}
	return d.Printer.Print(struct {
		Stopped string `json:"stopped"`
		Ran     bool   `json:"ran"`
	}{dir, ran}, func(r *output.Rows) {
		if ran {
			r.Line("stopped %s", dir)
		}
	})
}

func (d *devCmd) reset() error {
	dir := d.directory()
	if err := localcluster.Reset(dir); err != nil {
		return noClusterError(err)
	}
	return d.Printer.Print(struct {
		Removed string `json:"removed"`
	}{dir}, func(r *output.Rows) { r.Line("removed %s", dir) })
}

func noClusterError(err error) error {
	if errors.Is(err, localcluster.ErrNoCluster) {
		return &cli.ExitError{Status: cli.ExitNotFound, Err: err, Hint: "berth dev starts one"}
	}
	return err
}

func (d *devCmd) status(ctx context.Context, _ []string) error {
	s, err := localcluster.Load(d.directory())
	if err != nil {
		return noClusterError(err)
	}
	for i := range s.Servers {
		s.Servers[i].Role = ""
	}
	if s.IsRunning() {
		err = d.fetchRoles(ctx, s)
	}
	if perr := d.Printer.Print(devState{s.Servers, s.Hosts}, func(r *output.Rows) { devTable(r, s) }); perr != nil {
		return perr
	}
	if err != nil {
		d.Logf("cannot determine the leader: %v", err)
	}
	if !s.Complete() {
		d.Note("berth dev" + d.dirFlag() + " starts the stopped processes")
		return &cli.ExitError{Status: cli.ExitCheckFailed}
	}
	return nil
}

// statusTimeout is how long dev status waits for a leader. An election on a busy machine can take
// that long.
const statusTimeout = 6 * time.Second

// fetchRoles queries the cluster and records each server's role in s.
func (d *devCmd) fetchRoles(ctx context.Context, s *localcluster.State) error {
	c, err := lookupclient.Open(lookupclient.Config{Servers: s.Addresses()})
	if err != nil {
		return err
	}
	resp, err := localcluster.StatusWithin(ctx, statusTimeout, c)
	if err == nil {
		s.SetRoles(resp)
	}
	return errors.Join(err, c.Close())
}
