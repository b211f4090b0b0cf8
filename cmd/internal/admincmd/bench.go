package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/bench"
	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	benchDurationDefault = 10 * time.Second
	benchCleanupMax      = time.Hour
	// benchInFlightMax bounds --callers times --batch, so that a typo does not flood the leader.
	benchInFlightMax = 16_000
)

const benchHelp = `

By default, each of --callers callers starts its next call when the previous one returns. With --rate,
calls start on a fixed schedule, --callers bounds those in flight, and latency counts from the
scheduled start. The run stops at --duration or --count, whichever comes first.

The load is real and competes with the cluster's other clients. The run touches only names that start
with its own random id, and removes them at the end, also after Ctrl-C. If an operation fails, the
exit status is that of the most frequent reason.`

// Bench returns the command berth bench.
func Bench(a *cli.App) *cobra.Command {
	place := benchSubcommand(a, "place", "Measure placements of new identities",
		"Place new identities of the kind "+bench.Kind+" on members that run in this process.",
		"  berth bench place\n  berth bench place --batch 100 --callers 8 --count 50000")
	lookup := benchSubcommand(a, "lookup", "Measure linearizable lookups",
		"Place identities of the kind "+bench.Kind+" on members that run in this process, then look them up.",
		"  berth bench lookup --callers 512\n  berth bench lookup --rate 5000 --duration 1m -o json")
	lock := benchSubcommand(a, "lock", "Measure acquiring and releasing locks",
		"Acquire and release exclusive locks, a new one each time. The pair counts as one operation.",
		"  berth bench lock --callers 1 --count 1000")
	return cli.NewGroup("bench", "Measure the throughput and latency of a running cluster", place, lookup, lock)
}

func benchSubcommand(a *cli.App, operation, short, long, example string) *cobra.Command {
	b := &benchCmd{App: a, operation: operation}
	c := cli.NewCommand(operation, short, cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if err := b.validate(); err != nil {
			return err
		}
		return a.WithLongLivedClient(func(c *lookupclient.Client) error { return b.run(ctx, c) })
	})
	c.Long, c.Example = long+benchHelp, example
	f := c.Flags()
	b.flags = f
	f.IntVar(&b.callers, "callers", 16, "maximum number of calls in flight")
	f.Int64Var(&b.rate, "rate", 0, "operations to start per second (default: a closed loop)")
	f.DurationVar(&b.duration, "duration", 0, "how long to start calls (default: 10s, or until --count is reached)")
	f.Int64Var(&b.count, "count", 0, "number of operations to start (default: until --duration has passed)")
	f.DurationVar(&b.cleanupTimeout, "cleanup-timeout", time.Minute, "how long the cleanup may take")
	if operation != "lock" {
		f.IntVar(&b.members, "members", 1, "members to run in this process; 0 uses existing members of the kind "+bench.Kind)
	}
	switch operation {
	case "place":
		f.IntVar(&b.batch, "batch", 0, "identities per call of PlaceAll (default: single calls of Place)")
	case "lookup":
		f.IntVar(&b.identities, "identities", 1000, "number of identities to place and then look up")
	}
	a.AddClientFlags(c)
	return c
}

// benchCmd implements one subcommand of berth bench.
type benchCmd struct {
	*cli.App
	operation string
	flags     *pflag.FlagSet

	callers, batch, members, identities int
	rate, count                         int64
	duration, cleanupTimeout            time.Duration
}

func (b *benchCmd) countMax() int64 {
	if b.operation == "place" {
		return bench.IdentitiesMax
	}
	return bench.CountMax
}

// validate returns a usage error that names every flag outside its limits.
func (b *benchCmd) validate() error {
	err := errors.Join(
		checkFlagRange(b.flags, "callers", b.callers, 1, bench.CallersMax),
		checkFlagRange(b.flags, "rate", b.rate, 1, bench.RateMax),
		checkFlagRange(b.flags, "duration", b.duration, time.Millisecond, bench.DurationMax),
		checkFlagRange(b.flags, "count", b.count, 1, b.countMax()),
		checkFlagRange(b.flags, "cleanup-timeout", b.cleanupTimeout, time.Second, benchCleanupMax),
		checkFlagRange(b.flags, "members", b.members, 0, bench.MembersMax),
		checkFlagRange(b.flags, "batch", b.batch, 1, lookupclient.BatchMax),
		checkFlagRange(b.flags, "identities", b.identities, 1, bench.IdentitiesMax),
	)
	switch {
	case err != nil:
		return cli.Usagef("%w", err)
	case b.callers*b.batch > benchInFlightMax:
		return cli.Usagef("--callers %d with --batch %d: at most %d identities may be in flight", b.callers, b.batch, benchInFlightMax)
	case b.duration == 0 && b.rate > 0 && b.count > b.rate*int64(bench.DurationMax/time.Second):
		return cli.Usagef("--count %d at --rate %d: a run may take at most %v", b.count, b.rate, bench.DurationMax)
	}
	return nil
}

// checkFlagRange checks the value of a flag if it was set.
func checkFlagRange[T cmp.Ordered](flags *pflag.FlagSet, name string, value, low, high T) error {
	if flags.Changed(name) && (value < low || value > high) {
		return fmt.Errorf("--%s %v: must be between %v and %v", name, value, low, high)
	}
	return nil
}

func (b *benchCmd) workload(env bench.Env, abort func(error)) bench.Workload {
	switch b.operation {
	case "place":
		return bench.Place(env, b.members, b.batch > 0)
	case "lookup":
		return bench.Lookup(env, b.members, b.identities)
	}
	return bench.Lock(env, abort)
}

func (b *benchCmd) run(ctx context.Context, client *lookupclient.Client) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	env := bench.Env{Client: client, RunID: bench.NewRunID(), Timeout: b.Timeout}
	w := b.workload(env, abort)

	var err error
	b.WithSpinner("preparing", func() { err = w.Setup(ctx) })
	if err != nil {
		return benchError(explainBenchSetup(err), b.cleanup(ctx, w))
	}
	result := b.measure(ctx, w)
	stopped := context.Cause(ctx)
	// The cleanup comes first, because a write to a closed pipe kills the process.
	remains := b.cleanup(ctx, w)
	report := b.newReport(env.RunID, result, stopped != nil, remains)
	err = cmp.Or(b.Printer.Print(report, report.table), stopped)
	b.printNotes(env.RunID, result)
	if err == nil && result.Failed > 0 {
		top := result.Errors[0]
		err = &cli.ExitError{
			Status: cli.ExitStatus(top.Reason), Hint: "berth explain " + string(top.Reason),
			Err: fmt.Errorf("%d of %d operations failed, most often with %s", result.Failed, result.Failed+result.Succeeded, top.Reason),
		}
	} else if errors.Is(err, lookupclient.ErrLeaseLost) {
		err = &cli.ExitError{Status: cli.ExitLost, Err: err}
	}
	return benchError(err, remains)
}

// measure runs the load. The progress bar follows the bound that is closer.
func (b *benchCmd) measure(ctx context.Context, target bench.Target) bench.Result {
	config := bench.Config{
		Callers: b.callers, Batch: max(b.batch, 1), Rate: b.rate, Timeout: b.Timeout,
		Duration: cmp.Or(b.duration, bench.DurationMax), Count: cmp.Or(b.count, b.countMax()),
	}
	if b.duration == 0 && b.count == 0 {
		config.Duration = benchDurationDefault
	}
	const steps = 1000
	bar := b.NewProgress("measuring", steps)
	defer bar.Done()
	config.Progress = func(finished int64, elapsed time.Duration) {
		step := max(finished*steps/config.Count, int64(elapsed*steps/config.Duration))
		bar.Add(int(min(step, steps-1) - bar.Count()))
	}
	return bench.Run(ctx, config, target)
}

func (b *benchCmd) cleanup(ctx context.Context, w bench.Workload) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.cleanupTimeout)
	defer cancel()
	b.WithSpinner("cleaning up", func() { err = w.Cleanup(ctx) })
	return err
}

// printNotes explains what the figures do not show.
func (b *benchCmd) printNotes(runID string, r bench.Result) {
	if r.Missed > 0 {
		b.Note(fmt.Sprintf("%d operations were due but never started, so the latencies are too low; "+
			"lower --rate or raise --callers", r.Missed))
	}
	if b.count == 0 && r.Succeeded+r.Failed == b.countMax() {
		b.Note(fmt.Sprintf("the run stopped at its limit of %d operations", b.countMax()))
	}
	unknown := slices.ContainsFunc(r.Errors, func(e bench.ErrorCount) bool { return e.Reason == apiv1.ReasonOutcomeUnknown })
	if unknown && b.operation == "place" && b.members == 0 {
		b.Note("a placement with an unknown outcome can take effect after the cleanup; check with: berth list --kind " +
			bench.Kind + " --prefix " + runID)
	}
}

// explainBenchSetup adds an exit status and a hint to the errors of a workload's setup.
func explainBenchSetup(err error) error {
	switch {
	case errors.Is(err, bench.ErrKindInUse):
		return &cli.ExitError{
			Status: cli.ExitLost,
			Err:    err,
			Hint:   "Wait until the other run has finished, or use its members with --members 0.",
		}
	case errors.Is(err, bench.ErrNoMembers):
		return &cli.ExitError{
			Status: cli.ExitOther,
			Err:    err,
			Hint:   "Omit --members 0, or start one: berth host --name bench-1 --kinds " + bench.Kind,
		}
	}
	return err
}

// benchError returns the error of a run. An incomplete cleanup has priority, even over an
// interrupt.
func benchError(err, remains error) error {
	if remains == nil {
		return err
	}
	return cli.DuringShutdown(&cli.ExitError{
		Status: cli.ExitOther, Err: errors.Join(err, fmt.Errorf("the cleanup is incomplete: %w", remains)),
		Hint: "What depends on a lease expires by itself. To remove identities from other members:\n" +
			"        berth list --kind " + bench.Kind + " --all -o jsonl | berth remove --stdin",
	})
}

// benchReport is the output of a run.
type benchReport struct {
	Operation      string        `json:"operation"`
	Run            string        `json:"run"`
	Callers        int           `json:"callers"`
	Batch          int           `json:"batch,omitempty"`
	TargetRate     int64         `json:"targetRate,omitempty"`
	ElapsedSeconds float64       `json:"elapsedSeconds"`
	Succeeded      int64         `json:"succeeded,string"`
	Failed         int64         `json:"failed,string"`
	Missed         int64         `json:"missed,string"`
	Rate           float64       `json:"rate"`
	Latency        *benchLatency `json:"latency,omitempty"`
	FailedLatency  *benchLatency `json:"failedLatency,omitempty"`
	Errors         []benchReason `json:"errors,omitempty"`
	Interrupted    bool          `json:"interrupted,omitempty"`
	CleanupError   string        `json:"cleanupError,omitempty"`
}

type benchLatency struct {
	Calls int64   `json:"calls,string"`
	Mean  float64 `json:"meanMs"`
	P50   float64 `json:"p50Ms"`
	P90   float64 `json:"p90Ms"`
	P99   float64 `json:"p99Ms"`
	P999  float64 `json:"p999Ms"`
	Max   float64 `json:"maxMs"`
}

type benchReason struct {
	Reason  apiv1.Reason `json:"reason"`
	Count   int64        `json:"count,string"`
	Example string       `json:"example"`
}

func (b *benchCmd) newReport(runID string, r bench.Result, interrupted bool, remains error) *benchReport {
	report := &benchReport{
		Operation: b.operation, Run: runID, Callers: b.callers, Batch: b.batch, TargetRate: b.rate,
		ElapsedSeconds: r.Elapsed.Seconds(), Succeeded: r.Succeeded, Failed: r.Failed, Missed: r.Missed, Rate: r.Throughput(),
		Latency: newBenchLatency(r.Latency), FailedLatency: newBenchLatency(r.FailedLatency), Interrupted: interrupted,
	}
	for _, e := range r.Errors {
		report.Errors = append(report.Errors, benchReason{e.Reason, e.Count, e.First.Error()})
	}
	if remains != nil {
		report.CleanupError = remains.Error()
	}
	return report
}

func newBenchLatency(l bench.Latency) *benchLatency {
	if l.Calls == 0 {
		return nil
	}
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	return &benchLatency{l.Calls, ms(l.Mean), ms(l.P50), ms(l.P90), ms(l.P99), ms(l.P999), ms(l.Max)}
}

func (r *benchReport) table(rows *output.Rows) {
	rows.Row("OPERATION", "CALLERS", "ELAPSED", "SUCCEEDED", "FAILED", "MISSED", "RATE")
	rows.Row(r.Operation, r.Callers, fmt.Sprintf("%.2fs", r.ElapsedSeconds), r.Succeeded, r.Failed, r.Missed, fmt.Sprintf("%.1f/s", r.Rate))
	if r.Latency != nil || r.FailedLatency != nil {
		rows.Line("")
		rows.Row("LATENCY", "CALLS", "MEAN", "P50", "P90", "P99", "P99.9", "MAX")
		r.Latency.row(rows, "succeeded")
		r.FailedLatency.row(rows, "failed")
	}
	if len(r.Errors) > 0 {
		rows.Line("")
		rows.Row("REASON", "COUNT", "EXAMPLE")
	}
	for _, e := range r.Errors {
		rows.Row(e.Reason, e.Count, e.Example)
	}
}

func (l *benchLatency) row(rows *output.Rows, name string) {
	if l == nil {
		return
	}
	ms := func(v float64) string { return strconv.FormatFloat(v, 'f', 3, 64) + "ms" }
	rows.Row(name, l.Calls, ms(l.Mean), ms(l.P50), ms(l.P90), ms(l.P99), ms(l.P999), ms(l.Max))
}
