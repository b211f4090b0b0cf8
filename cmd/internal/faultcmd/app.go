package faultcmd

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// appCmd implements berth fault app.
type appCmd struct {
	*cli.App
	config jepsenlite.AppConfig
}

func appCommand(a *cli.App) *cobra.Command {
	x := &appCmd{App: a}
	c := cli.NewCommand("app -- COMMAND…", "Test whether your own service loses writes", cobra.ArbitraryArgs, x.run)
	c.Long = `Start a private server and three instances of your service, which may be berth agent. Then move
keys, kill, partition and freeze their owners, delay single database statements, and check that no
acknowledged write is lost. The service writes to the database that you name, so use a test database.

In COMMAND, {listen} is the address for HTTP requests, {database} the address of the database, {name}
the instance's name, and {port2} and {port3} are free ports. {server} and BERTH_SERVER have the
server's address. Your context and your other BERTH_ variables do not reach the service.

In requests, {key} is the key. With {value}, a write adds a unique word to a set, and the read must
show all words. Otherwise it adds one to a counter. {run} is a word that is unique to the run.

The exit status is 8 if a write was lost or counted twice, 1 if the test was inconclusive, and 2 if
the service does not work as described even without faults.`
	c.Example = `  berth fault app --write 'POST /carts/{key} {value}' --read 'GET /carts/{key}' \
      --database 127.0.0.1:5432 -- ./cart -berth {server} -listen {listen} \
      -postgres 'postgres://{database}/test?sslmode=disable'`
	f := c.Flags()
	f.SetInterspersed(false)
	f.StringVar(&x.config.Write, "write", "", "request that changes {key}: 'METHOD PATH [BODY]' (required)")
	f.StringVar(&x.config.Read, "read", "", "request that shows {key}: 'METHOD PATH [BODY]' (default: the write's response shows it)")
	f.StringVar(&x.config.Count, "count", "", "regular expression whose group finds a counter in the response (default: the whole body)")
	f.StringArrayVar(&x.config.Headers, "header", nil, "'NAME: VALUE' for each request; repeatable, and never recorded")
	f.StringVar(&x.config.Prepare, "prepare", "",
		"shell command that runs for each $KEY, with an instance at $URL; it may print headers, and KEY=ANOTHER")
	f.StringVar(&x.config.Database, "database", "", "HOST:PORT of a test database, which the service must reach at {database}")
	f.StringSliceVar(&x.config.Faults, "faults", nil,
		"experiments to run: concurrent, move, kill, reset, partition, freeze, deploy (default: all)")
	cli.SetSyntax(f, cli.Words, "faults")
	cli.SetEnum(f, "faults", jepsenlite.AppExperiments()...)
	f.DurationVar(&x.config.Lease, "lease", 2*time.Second, "duration of the instances' leases")
	f.StringVar(&x.config.Root, "store", "berth-faults", "parent directory of the run directories")
	// A variable that is meant for another program must not choose what is run or written to.
	for _, name := range []string{"write", "read", "count", "header", "prepare", "database", "faults", "lease"} {
		cli.IgnoreEnvironment(f, name)
	}
	return c
}

func (x *appCmd) run(ctx context.Context, command []string) (err error) {
	if x.config.Binary, err = os.Executable(); err != nil {
		return err
	}
	x.config.Command = command
	x.config.Version = cli.BuildVersion().Version
	x.config.Logf = x.Logf
	x.config.ShowSecrets = x.OutIsTerminal()
	result, err := jepsenlite.RunApp(ctx, x.config)
	if setup, ok := errors.AsType[*jepsenlite.AppSetupError](err); ok {
		if setup.Output != "" {
			x.Logf("%s", setup.Output)
		}
		return &cli.ExitError{Status: cli.ExitUsage, Err: setup}
	}
	if err != nil {
		return err
	}
	if err := x.Printer.Print(result, func(r *output.Rows) { printAppResult(r, result) }); err != nil {
		return err
	}
	switch result.Verdict {
	case verdictPassed:
		return nil
	case verdictFailed:
		return &cli.ExitError{Status: cli.ExitCheckFailed}
	}
	return &cli.ExitError{Status: cli.ExitOther}
}

func printAppResult(r *output.Rows, result *jepsenlite.AppResult) {
	switch result.Verdict {
	case verdictPassed:
		r.Line("PASSED: no write was lost in %d requests", result.Operations)
	case verdictFailed:
		v := result.Violation
		r.Line("FAILED in %s, with the key %s:", v.Experiment, v.Key)
		for _, line := range v.Story {
			r.Line("%s", line)
		}
		r.Line("%s", v.Why)
		r.Line("")
		r.Line("usual cause: %s", v.Cause)
		r.Line("manual: %s", v.Manual)
		r.Line("to repeat: %s", v.Again)
	default:
		r.Line("INCONCLUSIVE: %s", result.Why)
	}
	// These lines qualify a pass, and would bury a failure.
	if result.Verdict != verdictFailed {
		for _, what := range result.NotTested {
			r.Line("not tested: %s", what)
		}
	}
	r.Line("report: %s", result.Report)
}
