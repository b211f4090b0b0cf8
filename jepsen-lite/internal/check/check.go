package check

import (
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// Options configures [Run]. The zero value runs every check that needs only the history.
type Options struct {
	// Log is the replayed committed log, or nil if it is not available.
	Log *replay.Timeline
	// LogErr is set if logs were copied but are unusable: they disagree, or cannot be replayed.
	LogErr error
	// Search limits the linearizability search for one identity or lock. The default is 30s. On
	// timeout the result is unknown.
	Search time.Duration
	// Only, if not empty, selects the checkers to run. Each of them must find something to check.
	// The "run" checker always runs.
	Only []string
}

// checker verifies one guarantee.
type checker struct {
	name string
	// workload is the workload that the checker covers. If the run has it, the checker must find
	// something to check. Empty means every run.
	workload string
	run      func(*history.History, *Options, *findings)
}

// The workload names used in [history.Run.Workload].
const (
	WorkLookup     = "lookup"
	WorkActivation = "activation"
	WorkLock       = "lock"
	WorkWatch      = "watch"
	WorkExport     = "export"
	WorkRestore    = "restore"
	WorkBlock      = "block"
	WorkDrain      = "drain"
	// WorkOnDemand marks a run whose members activate identities on demand.
	WorkOnDemand = "summon"
	// WorkCounter marks a run whose members host counters.
	WorkCounter = "counter"
	// WorkAlarm marks a run whose members host timers, which set alarms.
	WorkAlarm = "alarm"
	// WorkStream marks a run whose clients keep streams open to chats.
	WorkStream = "stream"
	// WorkIncident marks a run that stages a failure of the application, from which berth must recover.
	WorkIncident = "incident"
	// WorkAvailability marks a run with the default leases, in which a majority of the servers can
	// always work together, and every member is healthy and can reach one of them.
	WorkAvailability = "availability"
	// WorkRoutes marks a run with [WorkAvailability] that also has callers which test routes to the
	// servers (see [history.RouteOf]). Each keeps a lock with the default TTL, and keeps calling.
	WorkRoutes = "routes"
	// WorkLog marks a run that retains its complete log, so the history must be checked against
	// that log (see judge.Timeline).
	WorkLog = "log"
	// WorkEveryFault marks a run that must inject each of its scenario's faults.
	WorkEveryFault = "every-fault"
)

// optional is a workload that no run has. A checker with this workload is idle if it finds nothing
// to check.
const optional = "-"

// runChecker names the checker that verifies that the history is complete. Without that, the other
// checkers prove nothing.
const runChecker = "run"

// checkers lists all checkers. Package report needs a description of each.
var checkers = []checker{
	{runChecker, "", checkRun},
	{"processes", "", checkProcesses},
	{"answers", "", checkAnswers},
	{"faults", "", checkFaults},
	{"order", WorkLookup, checkOrder},
	{"linearizable", WorkLookup, checkLinearizable},
	{"owner", WorkActivation, checkOwner},
	{"fence", WorkActivation, checkFence},
	{"updates", WorkCounter, checkUpdates},
	{"passivation", WorkCounter, checkPassivation},
	{"alarms", WorkAlarm, checkAlarms},
	{"streams", WorkStream, checkStreams},
	{"lock", WorkLock, checkLock},
	{"durable", WorkLookup, checkDurable},
	{"replicas", "", checkReplicas},
	{"export", WorkExport, checkExport},
	{"restore", WorkRestore, checkRestore},
	{"terms", "", checkTerms},
	{"positions", optional, checkPositions},
	{"watch", WorkWatch, checkWatch},
	{"blocks", WorkBlock, checkBlocks},
	{"draining", WorkDrain, checkDraining},
	{"log", optional, checkLog},
	{"requests", optional, checkRequests},
	{"evictions", optional, checkEvictions},
	{"progress", "", checkProgress},
	{"recovery", WorkIncident, checkRecoveries},
	{"leases", WorkAvailability, checkLeases},
	{"elections", WorkAvailability, checkElections},
	{"sessions", WorkRoutes, checkSessions},
	{"calls", WorkRoutes, checkCalls},
}

// Names returns the names of the checkers, in the order in which they run.
func Names() []string {
	var names []string
	for _, c := range checkers {
		names = append(names, c.name)
	}
	return names
}

// Run runs the checkers on a history.
func Run(h *history.History, o Options) *Results {
	if o.Search == 0 {
		o.Search = 30 * time.Second
	}
	// Expect the deliberate violation only if a checker that should detect it is selected.
	selected := func(name string) bool { return slices.Contains(o.Only, name) }
	broken := h.Run.ExpectedToFail && (len(o.Only) == 0 || slices.ContainsFunc(h.Run.Breaks, selected))
	r := &Results{ExpectedToFail: broken, Ops: len(h.Ops), Last: h.Last, Valid: True, Faults: countFaults(h)}
	for i := range h.Ops {
		switch h.Ops[i].Outcome {
		case history.OutcomeOK:
			r.OK++
		case history.OutcomeFail:
			r.Fail++
		default:
			r.Unknown++
		}
	}
	list := checkers
	if appcheck.Applies(h) {
		list = appCheckers(o.Only)
		r.countApp(h)
	}
	for _, c := range list {
		named := slices.Contains(o.Only, c.name)
		if len(o.Only) > 0 && !named && c.name != runChecker {
			continue
		}
		begin := time.Now()
		f := &findings{}
		c.run(h, &o, f)
		x := f.result(c.name, named || c.workload == "" || slices.Contains(h.Run.Workload, c.workload))
		r.TooSlow = r.TooSlow || f.tooSlow
		x.Took = time.Since(begin)
		r.Checkers = append(r.Checkers, x)
		switch {
		case x.Valid == False:
			r.Valid = False
		case x.Valid == Unknown && r.Valid == True:
			r.Valid = Unknown
		}
	}
	r.Passed = r.Valid == True
	if r.ExpectedToFail {
		r.Passed = r.onlyExpectedViolations(h.Run.Breaks)
	}
	r.TooSlow = r.TooSlow && !r.Passed && !r.violatedOtherThan(h.Run.Breaks)
	return r
}

// onlyExpectedViolations reports whether a checker in breaks found a violation, and no other
// checker is false or unknown. An empty breaks stands for all checkers.
func (r *Results) onlyExpectedViolations(breaks []string) bool {
	broke := false
	for _, c := range r.Checkers {
		expected := len(breaks) == 0 || slices.Contains(breaks, c.Checker)
		if !expected && (c.Valid == False || c.Valid == Unknown) {
			return false
		}
		broke = broke || (expected && c.Valid == False)
	}
	return broke
}
