package faultcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// runCmd implements berth fault run.
type runCmd struct {
	*cli.App
	config       jepsenlite.Config
	where        siteFlags
	all          bool
	customBinary bool          // --binary was set
	parallel     int           // number of concurrent runs
	repeatFor    time.Duration // how long to repeat the scenarios; zero runs each once
}

// Verdicts of a run. They appear in the JSON output, so their text must not change.
const (
	verdictPassed      = "passed"
	verdictFailed      = "failed"
	verdictUnavailable = "cannot be run here"
	verdictNoSpace     = "without room"
	verdictInterrupted = "broken off"
	verdictTooSlow     = "too slow to judge"
)

// runResult is the outcome of one run.
type runResult struct {
	Scenario string `json:"scenario"`
	Seed     uint64 `json:"seed,string"`
	Tier     int    `json:"tier"`
	Verdict  string `json:"verdict"`
	// Why explains the verdict. It is empty if the run passed.
	Why        string  `json:"why,omitempty"`
	Operations int64   `json:"operations"`
	Faults     int     `json:"faults"`
	Seconds    float64 `json:"seconds"`
	Folder     string  `json:"folder,omitempty"`
	// Report is the path of the HTML report. It is empty if the run was not checked.
	Report string `json:"report,omitempty"`
	// ScenarioFaults is the number of different faults in the scenario, and MissingFaults names those
	// that were not injected. Faults counts the injections.
	ScenarioFaults int      `json:"scenarioFaults,omitempty"`
	MissingFaults  []string `json:"missingFaults,omitempty"`
	// Again is the command that repeats the run. It is empty if the scenario cannot be run with the
	// given flags.
	Again string `json:"again"`
}

// runResults is the JSON output of berth fault run.
type runResults struct {
	Runs []runResult `json:"runs"`
}

// seedsMax bounds random seeds, so that they are easy to type.
const seedsMax = 1_000_000

func (f *runCmd) run(ctx context.Context, names []string) error {
	f.customBinary = f.config.Binary != ""
	scenarios, err := f.selectScenarios(names)
	if err != nil {
		return err
	}
	if scenarios, err = f.where.combine(scenarios); err != nil {
		return err
	}
	if f.parallel < 1 || f.parallel > parallelRunsMax {
		return cli.Usagef("invalid --at-once %d: must be between 1 and %d", f.parallel, parallelRunsMax)
	}
	if f.customBinary {
		if f.config.Binary, err = exec.LookPath(f.config.Binary); err != nil {
			return cli.Usagef("invalid --binary: %w", err)
		}
	} else if f.config.Binary, err = os.Executable(); err != nil {
		return err
	}
	f.config.Command, f.config.Note = []string{"fault"}, f.Logf
	v := cli.BuildVersion()
	if f.customBinary {
		v = versionOf(ctx, f.config.Binary)
	}
	f.config.Version, f.config.Commit = v.Version, v.Revision
	f.config.Source = sourceDir()
	if f.config.Seed == 0 {
		f.config.Seed = 1 + rand.Uint64N(seedsMax)
	}
	if slices.ContainsFunc(scenarios, f.needsNamespaces) {
		if entered, err := f.runInUserNamespace(ctx); entered || err != nil {
			return err
		}
	}
	scenarios, results := f.skipUnsupported(scenarios)
	for _, s := range scenarios {
		if err := f.configFor(s).Validate(); err != nil {
			return cli.Usagef("%w", err)
		}
	}
	for begin := time.Now(); ; f.config.Seed++ {
		round := f.runSequential
		if f.parallel > 1 {
			round = f.runParallel
		}
		ended := round(ctx, scenarios)
		results = append(results, ended...)
		if ctx.Err() != nil {
			_ = f.printSummary(results) // the interrupt determines the exit status
			return ctx.Err()
		}
		ran := slices.ContainsFunc(ended, func(r runResult) bool { return r.Verdict != verdictUnavailable && r.Verdict != verdictNoSpace })
		if !ran || time.Since(begin) >= f.repeatFor {
			return f.printSummary(results)
		}
		f.freeDiskSpace(results, freeBytesMin)
	}
}

// freeBytesMin is the free disk space needed for another round: enough for several 30-second runs.
const freeBytesMin = 1 << 30

// freeDiskSpace removes the directories of passed runs, oldest first, until the given number of
// bytes is free. Otherwise a soak test that runs for days would fill the disk.
func (f *runCmd) freeDiskSpace(results []runResult, bytes uint64) {
	for i := range results {
		r := &results[i]
		if r.Verdict != verdictPassed || r.Folder == "" {
			continue
		}
		if jepsenlite.HasRoom(f.config.Root, bytes) {
			return
		}
		dir, _ := jepsenlite.OpenRun(r.Folder) // Remove works even if the history is missing
		if err := dir.Remove(); err != nil {
			f.Logf("cannot remove %s to free disk space: %v", r.Folder, err)
			return
		}
		f.Logf("removed %s to free disk space", r.Folder)
		r.Folder, r.Report = "", ""
	}
}

// versionOf returns the version of another berth binary, or the zero value if it reports none.
func versionOf(ctx context.Context, binary string) (v cli.Version) {
	out, err := exec.CommandContext(ctx, binary, "version", "-o", "json").Output()
	if err != nil || json.Unmarshal(out, &v) != nil {
		return cli.Version{}
	}
	return v
}

// runSequential runs scenarios one at a time.
func (f *runCmd) runSequential(ctx context.Context, scenarios []jepsenlite.Scenario) (results []runResult) {
	for _, s := range scenarios {
		r := f.runOne(ctx, s)
		results = append(results, r)
		f.Logf("%s: %s  %s", r.Scenario, r.Verdict, r.Why)
		f.logReport(r)
		if ctx.Err() != nil {
			break
		}
	}
	return results
}

// logReport prints the path of a run's HTML report, if it has one.
func (f *runCmd) logReport(r runResult) {
	if r.Report != "" {
		f.Logf("  report: %s", r.Report)
	}
}

// sourceDir returns the root of berth's source if the working directory is inside it and Go is
// installed. Otherwise it returns the empty string.
func sourceDir() string {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Path}} {{.Dir}}").Output()
	path, dir, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	if err != nil || path != "github.com/berth/berth" {
		return ""
	}
	return dir
}

// needsOwnBuild explains why a clock scenario cannot use --binary.
const needsOwnBuild = "it builds its own berth with skewable clocks and would not test %s"

// selectScenarios returns the scenarios that the command line selects.
func (f *runCmd) selectScenarios(names []string) ([]jepsenlite.Scenario, error) {
	if f.all && len(names) == 0 {
		return jepsenlite.Scenarios(), nil
	}
	if f.all || len(names) == 0 {
		return nil, cli.Usagef("specify either scenario names (see berth fault list) or --all")
	}
	var list []jepsenlite.Scenario
	for _, name := range names {
		s, ok := jepsenlite.FindScenario(name)
		if !ok {
			return nil, unknownScenario(name)
		}
		if f.customBinary && s.Clocks() {
			return nil, cli.Usagef("%s cannot be run with --binary: "+needsOwnBuild, name, f.config.Binary)
		}
		list = append(list, s)
	}
	return list, nil
}

// skipUnsupported filters out the scenarios that cannot be run with --binary. It logs each and
// returns a result for it.
func (f *runCmd) skipUnsupported(scenarios []jepsenlite.Scenario) (rest []jepsenlite.Scenario, skipped []runResult) {
	for _, s := range scenarios {
		if !f.customBinary || !s.Clocks() {
			rest = append(rest, s)
			continue
		}
		c := f.configFor(s)
		r := runResult{
			Scenario: s.Label(),
			Seed:     c.Seed,
			Tier:     c.Tier,
			Verdict:  verdictUnavailable,
			Why:      fmt.Sprintf(needsOwnBuild, c.Binary),
		}
		f.Logf("%s: %s  %s", r.Scenario, r.Verdict, r.Why)
		skipped = append(skipped, r)
	}
	return rest, skipped
}

// configFor returns the configuration for running a scenario.
func (f *runCmd) configFor(s jepsenlite.Scenario) jepsenlite.Config {
	c := f.config
	c.Scenario = s
	if f.all {
		c.Tier = max(c.Tier, s.Tier())
	}
	if c.Tier == 0 {
		c.Tier = s.Tier()
	}
	return c
}

// runOne runs a scenario in this process.
func (f *runCmd) runOne(ctx context.Context, s jepsenlite.Scenario) runResult {
	c := f.configFor(s)
	c.Again = f.replayCommand(c)
	duration := ""
	if c.Duration != 0 {
		duration = fmt.Sprintf(" %v,", c.Duration)
	}
	f.Logf("\n%s, tier %d,%s seed %d: %s", s.Label(), c.Tier, duration, c.Seed, s.About)
	begin := time.Now()
	report, err := jepsenlite.Run(ctx, c)
	var judged *jepsenlite.Results
	if err == nil {
		judged, err = jepsenlite.JudgeRun(report.Dir)
	} else if report != nil && report.Dir.Path() != "" && ctx.Err() == nil {
		judged, _ = jepsenlite.JudgeRun(report.Dir) // check the partial history
	}
	r := runResult{Scenario: s.Label(), Seed: c.Seed, Tier: c.Tier, Verdict: verdictPassed, Again: c.Again}
	if report != nil {
		r.Operations, r.Faults, r.Folder = report.Done, report.Injected, report.Dir.Path() // the path is empty if the disk was full
	}
	if judged != nil {
		r.Operations = int64(judged.Ops) // of all processes, as in the report
		r.ScenarioFaults, r.MissingFaults = judged.Faults.Scenario, judged.Faults.Missing
		r.Report = report.Dir.Report()
	}
	r.Seconds = time.Since(begin).Seconds()
	missing, isUnavailable := errors.AsType[*jepsenlite.UnavailableError](err)
	space, lacksSpace := errors.AsType[*jepsenlite.SpaceError](err)
	switch {
	case ctx.Err() != nil && judged == nil:
		r.Verdict, r.Why = verdictInterrupted, "interrupted"
	case isUnavailable:
		r.Verdict, r.Why = verdictUnavailable, f.explainUnavailable(c, missing.Err)
	case lacksSpace:
		r.Verdict, r.Why = verdictNoSpace, space.Error()
	case judged != nil && judged.TooSlow:
		r.Verdict, r.Why = verdictTooSlow, jepsenlite.Verdict(judged)
	case err != nil:
		r.Verdict, r.Why = verdictFailed, err.Error()
		if judged != nil && judged.Valid == jepsenlite.Invalid {
			r.Why += "; " + jepsenlite.Verdict(judged)
		}
	case !judged.Passed:
		r.Verdict, r.Why = verdictFailed, jepsenlite.Verdict(judged)
	default:
		if err := jepsenlite.TidyRun(report.Dir); err != nil {
			r.Verdict, r.Why = verdictFailed, err.Error()
		}
	}
	return r
}

// tierSummary returns the totals and per-minute rates of a tier's runs, or the empty string if
// there were none.
func tierSummary(results []runResult, tier int) string {
	runs, operations, faults, seconds := 0, int64(0), 0, 0.0
	for _, r := range results {
		if r.Tier == tier && r.Operations > 0 {
			runs, operations, faults, seconds = runs+1, operations+r.Operations, faults+r.Faults, seconds+r.Seconds
		}
	}
	if runs == 0 {
		return ""
	}
	return fmt.Sprintf("tier %d: %d runs, %d operations and %d faults in %.0f s: %.0f and %.0f a minute",
		tier, runs, operations, faults, seconds, float64(operations)*60/seconds, float64(faults)*60/seconds)
}

// countVerdicts returns the number of runs with each verdict.
func countVerdicts(results []runResult) map[string]int {
	count := map[string]int{}
	for _, r := range results {
		count[r.Verdict]++
	}
	return count
}

func passedSummary(results []runResult) string {
	return fmt.Sprintf("%d of %d runs passed", countVerdicts(results)[verdictPassed], len(results))
}

// printSummary prints the results. It returns exit status 8 if a run failed, and 1 if a run was
// skipped, filled the disk or could not be judged.
func (f *runCmd) printSummary(results []runResult) error {
	count := countVerdicts(results)
	err := output.List(&f.Printer, runResults{results}, results, func(t *output.Rows) {
		t.Row("SCENARIO", "TIER", "SEED", "VERDICT", "OPERATIONS", "FAULTS", "SECONDS", "FOLDER")
		for _, r := range results {
			faults := jepsenlite.FaultCount{Injected: r.Faults, Scenario: r.ScenarioFaults, Missing: r.MissingFaults}
			t.Row(r.Scenario, fmt.Sprint(r.Tier), fmt.Sprint(r.Seed), r.Verdict, fmt.Sprint(r.Operations),
				faults.String(), fmt.Sprintf("%.1f", r.Seconds), r.Folder)
		}
	})
	f.Logf("\n%s", passedSummary(results))
	for tier := range 4 {
		if rate := tierSummary(results, tier); rate != "" {
			f.Logf("%s", rate)
		}
	}
	for _, r := range results {
		if r.Verdict != verdictPassed {
			f.Logf("%s %s: %s", r.Scenario, r.Verdict, r.Why)
			f.logReport(r)
			if r.Again != "" {
				f.Logf("  to repeat: %s", r.Again)
			}
		}
	}
	switch {
	case err != nil:
		return err
	case count[verdictFailed] > 0:
		return &cli.ExitError{Status: cli.ExitCheckFailed}
	case count[verdictUnavailable]+count[verdictNoSpace]+count[verdictTooSlow] > 0:
		return &cli.ExitError{Status: cli.ExitOther}
	}
	return nil
}
