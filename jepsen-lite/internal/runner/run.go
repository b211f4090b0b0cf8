package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/agentload"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/incident"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/risk"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// Report summarizes a run. [Judge] decides whether the run passed.
type Report struct {
	// Dir is the run directory.
	Dir rundir.Dir
	// Steps are the planned faults. Asked and Done count the operations that started and that
	// succeeded. SteadyRate is the rate of operations per second before the first fault.
	Steps       []nemesis.Step
	Done, Asked int64
	SteadyRate  float64
	// Injected counts the faults that were injected, including repetitions.
	Injected int
}

const (
	// readyTimeout is how long the processes may take to form a cluster.
	readyTimeout = 30 * time.Second
	// steadyWindow is how long the workload runs before the first fault. On a busy machine it gets
	// up to steadyTries windows to reach steadyRateMin and to give every member its pinned
	// identity.
	steadyWindow = 500 * time.Millisecond
	steadyTries  = 24
	// steadyRateMin is the minimum rate in operations per second. A run without load tests nothing.
	// In a site, latency limits the rate.
	steadyRateMin, siteRateMin = 20, 5
	// healTimeout is how long the cluster may take to recover from the last fault: a restarted
	// server must catch up, and a dead member's lease must expire. It is also the progress bound
	// that the checkers apply.
	healTimeout = 15 * time.Second
	// healedDurationMin and healedDuration bound the wait for activity of every process after
	// recovery.
	//
	// The run then waits up to healTimeout more for the progress that missingProgress lists, which
	// includes minHandovers handovers of each lock. The lease of the last killed holder must expire
	// before the first of them.
	healedDurationMin = 2 * time.Second
	healedDuration    = 6 * time.Second
	minHandovers      = 2
	// gapMax is the longest allowed time without an acknowledged operation in a scenario with only
	// graceful faults. It leaves time for an election, which a busy machine may cause, and for the
	// new leader to wait out the previous read leases.
	gapMax = 10 * time.Second
	// finalTimeout limits each step of the final reads.
	finalTimeout = 20 * time.Second
)

// ErrNoLoad indicates that the run would test nothing, because the workload was too slow or a
// member owned no identity.
var ErrNoLoad = errors.New("there was too little load before the first fault")

// run is the state of one call to Run.
type run struct {
	config    *Config
	dir       rundir.Dir        // the run directory
	tmp       string            // temporary files
	socketDir string            // tmp, or a directory with a shorter path
	start     int64             // from history.Now
	rec       *history.Recorder // the test process's own history
	file      *os.File          // to which rec writes
	hosts     *hosts
	*cluster
	resource *workload.Resource // the fenced resource
	stage    *incident.Stage    // nil unless the scenario has an incident
	clients  *workload.Clients  // those in the test process
	report   *Report            // what Run returns
	started  bool               // the set-up has succeeded, and ROOT/latest points to the run
	healed   atomic.Bool        // the faults have ended
	injected sync.Map           // the names of the faults that were injected

	agentClients agentload.Clients // idle unless the scenario has agents
}

// Run runs a scenario. The report names the run directory, which holds the history even if Run
// returns an error. An error means that the test could not be completed; bugs in the cluster are
// for [Judge] to find. Errors include:
//   - an [*UnavailableError] if the machine lacks a requirement.
//   - a [*SpaceError] if a disk is too full.
//   - [ErrNoLoad] if there was too little load.
//   - the error of ctx if it is canceled.
//
// When Run returns, all its processes have exited and only the run directory remains. After an
// UnavailableError or a SpaceError, that directory is removed too.
func Run(ctx context.Context, c Config) (_ *Report, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	whyDropped := c.dropImpossibleOverlaps()
	c.withDefaults()
	if whyDropped != "" {
		c.Note("running without the faults that make leaders overlap: %s", whyDropped)
	}
	r := &run{config: &c, report: &Report{}}
	if err := r.checkDirs(spaceMin); err != nil {
		return nil, err
	}
	before := newLeakBaseline()
	if r.dir, err = rundir.Prepare(c.Root, c.Scenario.Label(), c.Seed, time.Now()); err != nil {
		return nil, r.finishError(&UnavailableError{fmt.Errorf("create the run directory: %w; choose another place with --store", err)})
	}
	r.report.Dir = r.dir
	if r.tmp, err = scratch.New("", "berth-fault"); err != nil {
		return r.report, r.finishError(&UnavailableError{fmt.Errorf("create a temporary directory: %w", err)})
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.tmp)) }()
	if r.socketDir, err = shortDir(r.tmp); err != nil {
		return r.report, r.finishError(&UnavailableError{err})
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.socketDir)) }()
	if r.file, err = os.OpenFile(r.ownHistory(), os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o600); err != nil {
		return r.report, r.finishError(err)
	}
	c.chooseWorkload()
	if err = r.buildSkewed(ctx); err != nil {
		return r.report, r.finishError(errors.Join(err, r.file.Close()))
	}
	r.start = history.Now() // after the build, which can take longer than the run
	r.rec = history.NewRecorder(r.file, history.Clock(r.start))
	running, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	stop := r.startWatchdog(abort)
	stopLagMonitor := startLagMonitor(r.rec)
	err = r.execute(running)
	stopLagMonitor()
	stop()
	if ctx.Err() == nil && running.Err() != nil {
		err = errors.Join(context.Cause(running), err)
	}
	r.rec.Record(history.Event{Leaks: before.awaitLeaks(r)})
	end := &history.End{}
	if err != nil {
		end.Error = truncateError(err.Error())
		end.Timing = errors.As(err, new(timingError)) || errors.Is(err, ErrNoLoad)
	}
	r.rec.Record(history.Event{End: end})
	err = errors.Join(err, r.rec.Close(), r.file.Close())
	return r.report, r.finishError(errors.Join(err, r.merge()))
}

// finishError returns the error that Run should report for err. If a disk is full, that is only the
// SpaceError. It removes the run directory after a SpaceError, because the history is truncated,
// and after an UnavailableError, because nothing ran.
func (r *run) finishError(err error) error {
	_, isUnavailable := errors.AsType[*UnavailableError](err)
	if space := r.spaceError(err); space != nil {
		err = space
	} else if !isUnavailable {
		if err != nil && !r.started { // the folder stays, with the history of the failed set-up
			err = errors.Join(err, r.dir.MarkLatest())
		}
		return err
	}
	if r.dir != (rundir.Dir{}) {
		err = errors.Join(err, r.dir.Remove())
	}
	r.report.Dir, r.report.Steps = rundir.Dir{}, nil
	return err
}

// errorBytesMax limits the length of an error in the history.
const errorBytesMax = 4000

func truncateError(s string) string { return strings.ToValidUTF8(s[:min(len(s), errorBytesMax)], "?") }

// ownHistory returns the path of this process's history. merge later combines it with those of the
// other processes.
func (r *run) ownHistory() string { return filepath.Join(r.tmp, "history.jsonl") }

func (r *run) resourcePath() string { return filepath.Join(r.socketDir, "resource") }

// maxSocketDirBytes limits the path of a directory that holds sockets. On macOS a socket's path can
// have at most 103 bytes, and the longest file name is a process name plus ".clock".
const maxSocketDirBytes = 80

// shortDir returns a directory for sockets. That is dir, unless its path is too long, as under a
// deeply nested TMPDIR.
func shortDir(dir string) (string, error) {
	if len(dir) <= maxSocketDirBytes {
		return dir, nil
	}
	short, err := scratch.New("/tmp", "berth-fault")
	if err != nil {
		return "", fmt.Errorf("create a directory for sockets, because the path %s is too long: %w", dir, err)
	}
	return short, nil
}

// phase records the start of a phase.
func (r *run) phase(name string) {
	r.rec.Record(history.Event{Phase: &history.Phase{Name: name}})
}

// execute writes the history's header, sets up the hosts and the cluster, runs the scenario, and
// tears everything down.
func (r *run) execute(ctx context.Context) (err error) {
	c := r.config
	r.report.Steps = c.plan()
	header := r.header()
	r.rec.Record(history.Event{Run: header})
	if err := rundir.WriteJSON(r.dir.Run(), header); err != nil {
		return err
	}
	servers := c.Scenario.Servers + c.Scenario.spares()
	names := append(hostNames(servers, c.Members, c.Lockers, c.Askers), c.Scenario.agents...)
	if r.hosts, err = openHosts(c, names, servers); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.hosts.close()) }()
	if c.Scenario.inSite() {
		stopDNS, err := r.hosts.startDNS(r.tmp, names)
		if err != nil {
			return err
		}
		defer stopDNS()
	}
	if err := r.hosts.setRoundTrip(c.Scenario.Site.RoundTrip); err != nil {
		return err
	}
	if r.resource, err = workload.ListenResource(r.resourcePath(), r.rec, c.Scenario.Unfenced); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.resource.Close()) }()
	closeStage, err := r.openStage(header.Members)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStage()) }()
	r.cluster, err = newCluster(r)
	defer func() {
		r.phase(history.PhaseTeardown)
		err = errors.Join(err, r.shutdown(), r.recordCrashes())
	}()
	if err != nil {
		return err
	}
	if err := r.dir.MarkLatest(); err != nil {
		return &UnavailableError{fmt.Errorf("link to the run directory: %w", err)}
	}
	r.started = true
	return r.runCluster(ctx)
}

// runCluster starts the processes and the workload, and runs every phase before teardown.
func (r *run) runCluster(ctx context.Context) (err error) {
	c := r.config
	if err := r.launchAll(); err != nil {
		return err
	}
	observing, stopObserving := context.WithCancel(ctx)
	observed := make(chan struct{})
	go func() {
		r.observeAll(observing)
		close(observed)
	}()
	defer func() {
		stopObserving()
		<-observed
	}()
	if err := r.awaitReady(ctx, readyTimeout, "the cluster did not form"); err != nil {
		return err
	}
	if err := r.setOnDemandKind(ctx); err != nil {
		return err
	}
	if err := r.setUpBalancing(ctx); err != nil {
		return err
	}
	if err := r.setUpCounters(ctx); err != nil {
		return err
	}
	servers := func() (at []workload.Server) {
		for _, s := range r.currentServers() {
			at = append(at, workload.Server{Name: s.Name, Address: s.grpc})
		}
		return at
	}
	identities := 6
	if c.Scenario.Available {
		identities = 2 // each owner polls, and these runs must leave the machine responsive
	}
	var timersUntil func() bool
	if c.timers {
		timersUntil = func() bool { return r.healed.Load() && r.resource.Counters.HasTimers() }
	}
	r.clients = workload.NewClients(workload.ClientsConfig{
		Count: c.Clients, Servers: servers(), Now: servers, Members: r.Members(),
		Kind: identityKind, Identities: identities, Summoned: c.Scenario.summoned(),
		Every: c.Rest, Seed: c.Seed, Readers: c.Scenario.Readers, Stale: c.Scenario.Stale,
		Counters: c.counters, Chats: c.Scenario.Streams,
		Common: history.Clock(r.start), Dial: r.dial(nemesis.ClientsHost), Recorder: r.rec,
		TimersUntil: timersUntil, TLS: r.certs.own, Arrivals: c.Scenario.hasArrivals(),
		Routes: r.routes(), RoundTrip: c.Scenario.Site.RoundTrip,
	})
	r.identities = func() (list []string) {
		for _, key := range r.clients.Current() {
			list = append(list, identityKind+"/"+key)
		}
		return list
	}
	if err := r.recordBaselineUsage(ctx); err != nil {
		return err
	}
	callCtx, stopClients := context.WithCancel(ctx)
	clientsDone := make(chan error, 1)
	go func() { clientsDone <- r.clients.Run(callCtx) }()
	err = r.runPhasesWithAgents(ctx)
	stopClients()
	err = errors.Join(err, <-clientsDone)
	r.report.Asked, r.report.Done = r.clients.Counts()
	if err != nil {
		return err
	}
	if err := stopAll(slices.Concat(r.lockers, r.clientProcs)); err != nil {
		return err
	}
	if err := r.hosts.setRoundTrip(0); err != nil { // the final reads are many, and sequential
		return err
	}
	r.phase(history.PhaseFinal)
	if err := r.finalReads(ctx); err != nil {
		return err
	}
	if err := r.recordFinalUsage(ctx); err != nil {
		return err
	}
	if !c.Scenario.Restore {
		return nil
	}
	return r.restore(ctx)
}

// header returns the first record of the history.
func (r *run) header() *history.Run {
	c := r.config
	h := &history.Run{
		Format: history.Format, Scenario: c.Scenario.Label(),
		Workload: []string{
			check.WorkLookup, check.WorkActivation, check.WorkLock,
			check.WorkWatch, check.WorkExport, check.WorkOnDemand,
		},
		Seed: c.Seed, Tier: c.Tier,
		Started: time.Now().UTC(), Version: c.Version, Commit: c.Commit, Go: runtime.Version(), Kernel: kernel(),
		Mutant: c.Mutant, Command: c.Again,
		Bounds: history.Bounds{
			Progress:    int64(healTimeout),
			Goroutines:  c.Scenario.goroutineGrowthMax(),
			Descriptors: descriptorSlack,
		},
		ExpectedToFail: len(c.Scenario.Breaks) > 0, Breaks: c.Scenario.Breaks,
	}
	if c.Scenario.orderly() {
		h.Bounds.Gap = int64(gapMax)
	}
	if c.Scenario.Available {
		h.Workload = []string{
			check.WorkLookup, check.WorkActivation, check.WorkWatch, check.WorkExport,
			check.WorkAvailability, check.WorkLock, check.WorkRoutes,
		}
		h.Bounds.Outage = int64(c.Scenario.Site.Lease)
	}
	if c.everyFault {
		h.Workload = append(h.Workload, check.WorkEveryFault)
	}
	if c.requiresRisk() {
		h.Workload = append(h.Workload, risk.Workload)
	}
	if c.timers {
		h.Workload = append(h.Workload, check.WorkAlarm)
	}
	if c.counters {
		h.Workload = append(h.Workload, check.WorkCounter)
	}
	if c.Scenario.Streams {
		h.Workload = append(h.Workload, check.WorkStream)
	}
	if kind := c.Scenario.Incident; kind != "" {
		h.Workload, h.Faults = append(h.Workload, check.WorkIncident), []string{string(kind)}
	}
	if c.Scenario.Restore {
		h.Workload = append(h.Workload, check.WorkRestore)
	}
	if !c.Scenario.Compact {
		h.Workload = append(h.Workload, check.WorkLog)
	}
	if slices.ContainsFunc(c.Scenario.Faults, nemesis.Fault.Blocks) {
		h.Workload = append(h.Workload, check.WorkBlock)
	}
	drainsOrCordons := func(s nemesis.Step) bool { return s.Kind == nemesis.Drain || s.Kind == nemesis.Cordon }
	if c.Scenario.orderly() && slices.ContainsFunc(r.report.Steps, drainsOrCordons) {
		h.Workload = append(h.Workload, check.WorkDrain) // with other faults there may be no member to drain
	}
	for _, f := range c.Scenario.Faults {
		h.Faults = append(h.Faults, f.String())
	}
	names := hostNames(c.Scenario.Servers, c.Members, 0, 0)
	h.Servers, h.Members = names[:c.Scenario.Servers], names[c.Scenario.Servers:c.Scenario.Servers+c.Members]
	return h
}
