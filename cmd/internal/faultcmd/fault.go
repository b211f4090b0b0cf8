package faultcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// Fault returns the command berth fault.
func Fault(a *cli.App) *cobra.Command {
	list := cli.NewCommand("list", "List the scenarios", cobra.NoArgs, func(context.Context, []string) error { return listScenarios(a) })
	run := &runCmd{App: a}
	c := cli.NewCommand("run SCENARIO…", "Run fault scenarios and check their histories", cobra.ArbitraryArgs,
		func(ctx context.Context, args []string) error {
			return run.run(ctx, args)
		})
	c.Long = `Run fault scenarios, each against its own cluster of real processes, and check what clients, members
and lock holders observed. Each run writes its history, logs and results to a directory and leaves
nothing else behind, even if it is interrupted. A run that is killed leaves a directory in TMPDIR,
which the next run removes.

Without --duration, a scenario passes only after it has injected each of its faults. The exceptions
are everything and storm, which sample the faults of the others. In the scenarios of partitions and
pauses, a fault counts only if it has put a guarantee at risk, as the report shows.

Tier 3 needs Linux and /dev/net/tun. Without /dev/net/tun, a kernel with bridge, veth and nf_tables
supports all faults except slow and lossy links. Disks that lose power need /dev/fuse. For both, an
ordinary user's run enters a user namespace of its own. If the system forbids that, use sudo.

The exit status is 8 if a run failed. If a scenario cannot be run, it is reported, the others still
run, and the exit status is 1. That includes the clock scenarios if --all is combined with --binary,
and runs that fill the disk, whose incomplete output is removed without being checked. The status is
also 1 if a run missed a time limit while the machine was too slow to judge it.`
	f := c.Flags()
	f.DurationVar(&run.config.Duration, "duration", 0,
		"how long to inject faults, even if some are then left out "+
			"(default: until each has been injected, and at least 15s)")
	f.Uint64Var(&run.config.Seed, "seed", 0, "seed for all random choices (default: random, and printed)")
	f.IntVar(&run.config.Tier, "tier", 0,
		"2: processes on the loopback interface; 3: each process in its own network namespace "+
			"(default: the lowest that the scenario supports)")
	cli.SetEnum(f, "tier", "2", "3")
	f.StringVar((*string)(&run.config.Network), "network", "",
		"tier 3 network: tap supports all link faults, veth only partitions (default: tap if /dev/net/tun can be opened)")
	cli.SetEnum(f, "network", "tap", "veth")
	f.StringSliceVar(&run.where.sites, "site", nil,
		"run in each of these networks, with TLS and DNS names: "+
			"zone (round trips of 1ms), region (20ms), regions (80ms), short-lease (1ms, with a member lease of 2s)")
	cli.SetSyntax(f, cli.Words, "site")
	cli.SetEnum(f, "site", siteNames()...)
	f.StringSliceVar(&run.where.sizes, "cluster-size", nil,
		"with --site, run with each of these numbers of servers: 3, 5 (default: that of the scenario)")
	cli.SetSyntax(f, cli.Words, "cluster-size")
	cli.SetEnum(f, "cluster-size", "3", "5")
	f.BoolVar(&run.all, "all", false, "run every scenario")
	f.IntVar(&run.parallel, "at-once", 1,
		"number of concurrent runs, except those that judge times; each run's log is printed when it finishes")
	cli.AddAlias(f, "at-once", "parallel")
	f.DurationVar(&run.repeatFor, "for", 0, "repeat the scenarios for this long, each round with the next seed")
	f.StringVar(&run.config.Root, "store", "berth-faults", "parent directory of the run directories")
	f.StringVar(&run.config.Binary, "binary", "",
		"berth binary to test (default: this one); clock scenarios build their own and cannot use it")
	f.StringVar(&run.config.Mutant, "mutant", "", "name of the deliberate bug in --binary, to record in the history")
	f.IntVar(&run.config.Clients, "clients", 0, "number of clients (default 8, or 2 in the scenarios that check leases)")
	c.Example = `  berth fault run crashes --duration 60s --seed 42
  berth fault run partitions --tier 3
  berth fault run failovers --site zone,regions --cluster-size 3,5
  berth fault run --all --for 8h`
	return cli.NewGroup("fault", "Inject faults into a test cluster and check what its clients observed",
		append(processCommands(a), list, c, appCommand(a))...)
}

// unknownScenario returns the usage error for a name that no scenario has.
func unknownScenario(name string) error {
	var names []string
	for _, s := range jepsenlite.Scenarios() {
		names = append(names, s.Name)
	}
	return cli.Usagef("unknown scenario %q; see berth fault list%s", name, cli.Suggest(name, names))
}

// scenarioOutput is the JSON output for one scenario.
type scenarioOutput struct {
	Name    string   `json:"name"`
	About   string   `json:"about"`
	Tier    int      `json:"tier"`
	Servers int      `json:"servers"`
	Faults  []string `json:"faults"`
}

func listScenarios(a *cli.App) error {
	var all []scenarioOutput
	for _, s := range jepsenlite.Scenarios() {
		x := scenarioOutput{s.Name, s.About, s.Tier(), s.Servers, []string{}}
		for _, f := range s.Faults {
			x.Faults = append(x.Faults, f.String())
		}
		if s.Incident != "" {
			x.Faults = append(x.Faults, string(s.Incident))
		}
		all = append(all, x)
	}
	return output.List(&a.Printer, struct {
		Scenarios []scenarioOutput `json:"scenarios"`
	}{all}, all, func(r *output.Rows) {
		r.Row("SCENARIO", "TIER", "SERVERS", "FAULTS", "ABOUT")
		for _, s := range all {
			r.Row(s.Name, fmt.Sprint(s.Tier), fmt.Sprint(s.Servers), fmt.Sprint(len(s.Faults)), s.About)
		}
	})
}
