package faultapp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/judge"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

const (
	// attemptsMax limits the attempts of an experiment that misses its risk.
	attemptsMax = 3
	// textRunesMax keeps a text within the limit of a history.
	textRunesMax = 1000
)

// Result is the outcome of a run, and the JSON output of berth fault app.
type Result struct {
	appcheck.Summary
	Operations int     `json:"operations"`
	Seconds    float64 `json:"seconds"`
	Folder     string  `json:"folder"`
	Report     string  `json:"report"`
}

// run is the state that the experiments share.
type run struct {
	config   Config
	masked   Config // without headers and passwords
	secrets  secrets
	workload *workload
	id       string // replaces {run}
	recorder *history.Recorder
	cluster  cluster

	writeTrace   trace // empty if the proxy sees no statement
	life         *life // nil before the survey
	turns        int   // how many owners have been chosen
	preparedKeys map[string]bool

	// The control sets these.
	holdTime      time.Duration // how long a request gets to send a statement while others are held
	repeatsValues bool          // a response shows a value twice by design, as in a field for the newest one
}

// Run tests a service, and stops at the first violation. It returns a [*SetupError] if c is invalid, or
// if the service fails without faults.
func Run(ctx context.Context, c Config) (*Result, error) {
	r, err := newRun(ctx, c)
	if err != nil {
		return nil, &SetupError{Err: err}
	}
	dir, err := rundir.Create(c.Root, appcheck.Workload, 0, time.Now())
	if err != nil {
		return nil, err
	}
	failure := r.record(ctx, dir)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if setup, ok := errors.AsType[*SetupError](failure); ok {
		setup.Output = r.secrets.hide(setup.Output)
	}
	judged, err := judge.Dir(dir, check.Options{})
	if err := errors.Join(failure, err); err != nil {
		return nil, err
	}
	result := &Result{
		Summary: *appcheck.Summarize(judged.History), Operations: judged.Results.Ops,
		Seconds: r.seconds(), Folder: dir.Path(), Report: dir.Report(),
	}
	if !c.ShowSecrets {
		c = r.masked
	}
	if v := result.Violation; v != nil {
		v.Again = c.commandLine(v.Experiment)
	}
	return result, nil
}

func newRun(ctx context.Context, c Config) (r *run, err error) {
	c.Database = strings.TrimSpace(c.Database)
	r = &run{config: c, id: letters(8), preparedKeys: map[string]bool{}}
	if r.workload, err = parseWorkload(&c); err != nil {
		return nil, err
	}
	if err := c.validate(); err != nil {
		return nil, err
	}
	r.masked = r.secrets.extract(c)
	if c.Database == "" {
		c.Logf("this test writes new keys to the service's storage, and does not remove them")
		return r, nil
	}
	conn, err := (&net.Dialer{Timeout: reactionTime}).DialContext(ctx, "tcp", c.Database)
	if err != nil {
		return nil, fmt.Errorf("cannot reach --database: %w", err)
	}
	c.Logf("this test writes new keys to the database at %s, and does not remove them", c.Database)
	return r, conn.Close()
}

// record runs the test, and writes its history.
func (r *run) record(ctx context.Context, dir rundir.Dir) error {
	header := &history.Run{
		Format: history.AppFormat, Scenario: appcheck.Workload, Workload: []string{appcheck.Workload},
		Faults:  slices.DeleteFunc(Names(), r.skips),
		Started: time.Now(), Version: r.config.Version, Command: r.recordedCommand(r.config.Faults...),
		Servers: []string{serverName}, Members: instanceNames,
	}
	if err := rundir.WriteJSON(dir.Run(), header); err != nil {
		return err
	}
	file, err := os.Create(dir.History())
	if err != nil {
		return err
	}
	r.recorder = history.NewRecorder(file, history.Clock(history.Now()))
	r.recorder.Record(history.Event{Run: header})

	r.cluster.logWait = func(what string) { r.logf("waiting", "%s", what) }
	running, stopProxies := context.WithCancel(ctx)
	defer stopProxies()
	if err = r.cluster.start(running, &r.config, dir, r.id); err == nil {
		err = r.runAll(running)
	}
	err = errors.Join(err, r.cluster.close())
	if ctx.Err() == nil {
		r.recorder.Record(history.Event{End: &history.End{Error: errorText(err)}})
	}
	return errors.Join(err, r.recorder.Close(), file.Close())
}

func (r *run) skips(name string) bool {
	return len(r.config.Faults) > 0 && !slices.Contains(r.config.Faults, name)
}

func (r *run) runAll(ctx context.Context) error {
	var o outcome
	for range attemptsMax {
		// A busy machine can cause that one error. Any other is reported at once.
		if o = r.try(ctx, experiment{name: appcheck.Control, script: control}); !errors.Is(o.missed, errKeyLeft) {
			break
		}
	}
	if o.missed != nil {
		return &SetupError{Err: o.missed, Output: r.lastOutputs()}
	}
	r.logf(appcheck.Control, "ok: %s", o.risk)
	for _, e := range experiments {
		if r.skips(e.name) {
			continue
		}
		o := r.runExperiment(ctx, e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		r.report(e.name, o)
		if o.finding != nil {
			break
		}
		if !r.cluster.server.running() {
			return fmt.Errorf("the server has exited: see %s", r.cluster.server.log)
		}
	}
	return nil
}

// runExperiment repeats an experiment that misses.
func (r *run) runExperiment(ctx context.Context, e experiment) outcome {
	if e.needsStatements && len(r.writeTrace) == 0 {
		return outcome{missed: errors.New("no write could be delayed: " + r.explainNoStatements())}
	}
	for n := 1; ; n++ {
		o := r.try(ctx, e)
		if o.missed == nil || o.finding != nil || ctx.Err() != nil {
			return o
		}
		if errors.Is(o.missed, errUnavailable) {
			// A service that never reconnects to its database would fail all later experiments too.
			o.missed = errors.Join(o.missed, r.cluster.killInstances())
		}
		if n == attemptsMax || !r.cluster.server.running() {
			return o
		}
		r.logf(e.name, "missed, and is repeated: %v", o.missed)
	}
}

// report logs and records the outcome of an experiment.
func (r *run) report(name string, o outcome) {
	end := &history.Experiment{Name: name, Command: r.recordedCommand(name)}
	switch {
	case o.finding != nil:
		r.logf(name, "FAILED")
	case o.missed != nil:
		end.Missed = errorText(o.missed)
		r.logf(name, "inconclusive: %s", end.Missed)
	default:
		end.Risk = o.risk
		r.logf(name, "ok: %s", end.Risk)
	}
	r.recorder.Record(history.Event{Experiment: end})
}

// lastOutputs covers all instances, because the owner of a key may not be the one that got its request.
func (r *run) lastOutputs() string {
	var outputs []string
	for _, in := range r.cluster.instances {
		outputs = append(outputs, in.lastOutput())
	}
	return strings.Join(outputs, "\n")
}

// recordedCommand omits the service's arguments, because no pattern finds every password in them.
func (r *run) recordedCommand(faults ...string) string {
	c := r.masked
	c.Command = []string{c.Command[0], "..."}
	return fmt.Sprintf("%.*s", textRunesMax, c.commandLine(faults...))
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%.*s", textRunesMax, err)
}

func (r *run) seconds() float64 { return time.Duration(r.recorder.Now()).Seconds() }

func (r *run) logf(experiment, format string, args ...any) {
	r.config.Logf("%5.1fs %-10s %s", r.seconds(), experiment, fmt.Sprintf(format, args...))
}
