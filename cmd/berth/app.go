package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// app is one run of the command line.
type app struct {
	in       io.Reader
	out, err io.Writer

	printer output.Printer
	servers []string
	cluster string
	timeout time.Duration
	tls     lookupclient.TLSFiles
	quiet   bool
	lasts   bool                 // the client is not for one question
	tracer  trace.TracerProvider // of the client; nil: nothing is traced
	logger  *slog.Logger         // of the client; nil: nothing is logged

	tableStarted     bool     // see firstTable
	environmentNotes []string // the variables that change what the command creates

	terminal func(io.Writer) bool // for tests; nil looks
}

// run runs one command line and returns the process's exit status.
func (a *app) run(ctx context.Context, args []string) int {
	a.printer = output.Printer{Format: output.Table, Out: a.out}
	root := a.root()
	acceptTypedValues(root)
	root.SetArgs(args)
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	return a.report(ctx, root.ExecuteContext(ctx))
}

// root is the tree of commands.
func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "berth",
		Short: "Exactly one owner for each identity",
		Long: `berth decides which process runs which virtual actor: a small Raft group maps identities (kind/key) to members.

Begin with:  berth dev        three servers and three demo members on this machine
             berth place cart/42
             berth lookup cart/42

Every flag can be given in the environment: --data-dir is BERTH_DATA_DIR. A flag beats the environment.
Durations take the units ms, s, m, h, d and w. Lists are separated by commas.
Exit status: 0 done, 1 other error, 2 wrong usage, 3 not there, 4 cluster unavailable, 5 lost to somebody else,
6 not settled yet, 7 not allowed, 8 a check failed, 9 outcome unknown, 130 interrupted.`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       thisVersion().String(),
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.PersistentFlags().VarP(&a.printer.Format, "output", "o", strings.Join(output.Formats(), "|"))
	root.PersistentPreRunE = a.prepareFlags
	root.AddGroup(
		&cobra.Group{ID: "use", Title: "Identities:"},
		&cobra.Group{ID: "look", Title: "The cluster:"},
		&cobra.Group{ID: "run", Title: "Running berth:"},
	)
	group := func(id string, cs ...*cobra.Command) {
		for _, c := range cs {
			c.GroupID = id
			root.AddCommand(c)
		}
	}
	group("use", a.placeCommand(), a.lookupCommand(), a.moveCommand(), a.removeCommand(), a.blockCommand(), a.unblockCommand(), a.listCommand(),
		a.watchCommand(), a.lockCommand())
	group("look", a.statusCommand(), a.memberCommand(), a.kindCommand(), a.planCommand(), a.rebalanceCommand(), a.serverCommand(), a.snapshotCommand(), a.benchCommand(), a.explainCommand())
	group("run", a.devCommand(), a.demoCommand(), a.faultCommand(), a.serveCommand(), a.certsCommand(), a.hostCommand(), a.checkCommand(), a.versionCommand())
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Args = helpTopic
	return root
}

// helpTopic refuses help about a command that there is not, which cobra takes for a success.
func helpTopic(c *cobra.Command, args []string) error {
	found, rest, err := c.Root().Find(args)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("unknown command %q for %q", rest[0], found.CommandPath())
	}
	return err
}

// noZeros refuses zeros that were given for flags where nothing stands for the default.
func noZeros(flags *pflag.FlagSet, names ...string) error {
	var errs []error
	for _, name := range names {
		if f := flags.Lookup(name); f.Changed && (f.Value.String() == "0" || f.Value.String() == "0s") {
			errs = append(errs, fmt.Errorf("--%s %v: more than 0 is needed", name, f.Value))
		}
	}
	if errs == nil {
		return nil
	}
	return usage("%w", errors.Join(errs...))
}

// command makes a command. What do returns is reported as an error of the command; anything that cobra finds before is
// wrong usage.
func command(use, short string, args cobra.PositionalArgs, do func(ctx context.Context, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: args, DisableFlagsInUseLine: true,
		RunE: func(c *cobra.Command, args []string) error {
			if err := do(c.Context(), args); err != nil {
				return &ranError{err}
			}
			return nil
		},
	}
}

// groupCommand makes a command that only has others below it.
func groupCommand(use, short string, below ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, DisableFlagsInUseLine: true,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown command %q for %q", args[0], c.CommandPath())
			}
			return nil
		},
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(below...)
	return c
}

// asking gives a command the flags of those that ask a cluster.
func (a *app) asking(cs ...*cobra.Command) {
	for _, c := range cs {
		c.Flags().StringSliceVar(&a.servers, "server", nil, "gRPC addresses of servers of the cluster (default: the cluster of berth dev, or "+lookupclient.DefaultServer+")")
		c.Flags().StringVar(&a.cluster, "cluster", "", "id of the cluster that is expected there; another one refuses the call (default: any)")
		c.Flags().DurationVar(&a.timeout, "timeout", 10*time.Second, "how long a call may take, with all its retries")
		tlsFlags(c.Flags(), &a.tls)
	}
}

// tlsFlags name the files with which a process proves itself, and whom it believes.
func tlsFlags(f *pflag.FlagSet, files *lookupclient.TLSFiles) {
	f.StringVar(&files.Cert, "tls-cert", "", "certificate to show, in PEM; berth certs makes some (default: no encryption)")
	f.StringVar(&files.Key, "tls-key", "", "its private key")
	f.StringVar(&files.CA, "tls-ca", "", "certificates of the authorities that are believed")
}

// giveUpAfter is how long a command with one question goes on when nobody listens at any of the addresses.
const giveUpAfter = time.Second

// client is a client of the cluster that the flags, or a local cluster that runs, name.
func (a *app) client() (*lookupclient.Client, error) {
	if a.timeout <= 0 || a.timeout > time.Minute {
		return nil, usage("--timeout %v: more than 0 and at most 1m0s is allowed", a.timeout)
	}
	servers, files := a.named()
	config := lookupclient.Config{Servers: servers, Cluster: a.cluster, Timeout: a.timeout, TLS: files, TracerProvider: a.tracer, Logger: a.logger}
	if !a.lasts {
		config.ServersOnly, config.GiveUpAfter = true, giveUpAfter
	}
	c, err := lookupclient.Open(config)
	if err != nil {
		return nil, usage("%v", err)
	}
	return c, nil
}

// named are the addresses that the flags, or a local cluster that runs, name, and with which certificates they are asked; none is the default.
func (a *app) named() ([]string, lookupclient.TLSFiles) {
	if len(a.servers) == 0 {
		if local := localcluster.Running(); local != nil {
			return local.Addresses(), lookupclient.TLSFiles{} // which has no encryption
		}
	}
	return a.servers, a.tls
}

// attend is ask for what lasts: it follows the cluster to servers that take the place of those that were named, and goes on while none can be reached.
func (a *app) attend(f func(*lookupclient.Client) error) error {
	a.lasts = true
	return a.ask(f)
}

// reach waits for a server, as long as a call may take: what goes on without servers would wait for ever at an address that is wrong.
func (a *app) reach(ctx context.Context) error {
	return a.attend(func(c *lookupclient.Client) error {
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		_, err := apiv1.NewClusterClient(c.Conn()).ServerStatus(ctx, &apiv1.ServerStatusRequest{})
		if errors.Is(err, lookupclient.ErrUnavailable) {
			return err
		}
		return nil // whatever else is wrong is for the one who asks for more
	})
}

// ask runs f with a client of the servers that were named, and closes it.
func (a *app) ask(f func(*lookupclient.Client) error) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	return errors.Join(f(c), c.Close())
}

// warn has the client say what it cannot do at the moment: for commands that go on meanwhile, which would be silent.
func (a *app) warn() { a.logger = slog.New(slog.NewTextHandler(a.err, nil)) }

// say prints a message on standard error, with control and direction characters neutralized.
func (a *app) say(format string, args ...any) {
	_, _ = fmt.Fprintln(a.err, safetext.Lines(fmt.Sprintf(format, args...)))
}
