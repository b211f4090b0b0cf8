package agent

import "time"

// This file turns the flags into the time limits of a stop, by the priorities in the package's
// documentation. stop.go shows which step has which limit. The examples use the defaults for all flags
// that they do not name.

// The defaults of --stop-timeout and --leave-timeout.
const StopTimeoutDefault, LeaveTimeoutDefault = 10 * time.Second, 30 * time.Second

const (
	// requestMargin lets a request that takes exactly its limit finish.
	requestMargin = 500 * time.Millisecond
	// requestsMax is the limit of [lookupclient.Kind.StopTimeout], which also includes the margin.
	requestsMax = time.Hour - requestMargin
	// lastSaveTime is the end of --leave-timeout, in which no save may still wait for a slot.
	lastSaveTime = 5 * time.Second
	// releaseTime is reserved for releasing the keys after the service's exit.
	releaseTime = 3 * time.Second
)

// StopPlan divides the time of a stop. Its three points count from the signal, or from the end of
// --linger. Each step ends as soon as it has nothing to wait for.
//
// Only a save may outlast End: once it has begun, it gets its whole Step.
type StopPlan struct {
	Serve time.Duration // the keys stop, although long requests are running
	Save  time.Duration // the save begins, although requests are running
	End   time.Duration // the agent exits

	// Step is --stop-timeout: the time for a request, for a deactivate hook without progress, and for
	// the service's exit.
	Step time.Duration
	// SavesOnExit selects [run.stopTogether], in which all keys wait for the service's exit, instead of
	// [run.stopKeyByKey]. A service without hooks needs that to save its keys. But --leave-rate promises a
	// gradual release, so it turns SavesOnExit off too.
	SavesOnExit bool
}

// StopPlan returns the plan for the settings.
func (c *Config) StopPlan() StopPlan {
	p := StopPlan{End: c.leaveTime(), Step: c.StopTimeout, SavesOnExit: c.Hooks == "" && c.Member.LeaveRate == 0}

	// A supervisor sends SIGKILL soon after End, so the save gets its time first: 30s - 10s = 20s. A
	// reserve that the user has not chosen leaves the requests half, such as 4s of 8s.
	reserve := p.Step
	if !c.StopTimeoutIsSet {
		reserve = min(reserve, p.End/2)
	}
	p.Save = max(0, p.End-reserve)

	// A short --stop-timeout limits the requests too. Otherwise lowering it would postpone the save.
	if p.Step < StopTimeoutDefault {
		p.Save = min(p.Save, p.Step+requestMargin, p.lastSaveStart())
	}

	// The last request that is admitted gets a whole step: 20s - 10s - 0.5s = 9.5s.
	p.Serve = max(0, p.Save-p.Step-requestMargin)

	// Keys that are saved one by one need the time that a longer --leave-timeout adds.
	if !p.SavesOnExit {
		p.Serve = min(p.Serve, p.hookDelay())
	}
	return p
}

// leaveTime returns --leave-timeout if the user has set it. Otherwise it grows with the other flags,
// so that they take no time from each other: 30s, or 130s with --stop-timeout 60s.
func (c *Config) leaveTime() time.Duration {
	if c.LeaveTimeoutIsSet {
		return c.LeaveTimeout
	}
	const spare = 10 * time.Second
	step := max(c.StopTimeout, StopTimeoutDefault)
	beforeSave := max(step+spare, c.ShutdownDelay)
	return beforeSave + step
}

// requestLimit returns how long the requests of a stopped key get, also in a move: 20s.
func (p StopPlan) requestLimit() time.Duration { return min(max(p.Step, p.Save), requestsMax) }

// lastSaveStart returns the point until which keys may wait for their save to start: 25.5s. It is later
// than Save, because only --max-hooks keys are saved at a time.
func (p StopPlan) lastSaveStart() time.Duration {
	rest := min(lastSaveTime, p.End/2)
	return p.End - rest + min(requestMargin, rest/2)
}

// hookDelay returns the point until which running requests may postpone the time for the hooks: 10s.
func (p StopPlan) hookDelay() time.Duration { return min(p.Step, p.End/3, p.Save) }

// releaseLimit returns how long all deactivate hooks get, after the running requests: 30s. It exceeds a
// short End, so that a hook that had to wait for a request or for a slot still gets a whole step.
func (p StopPlan) releaseLimit() time.Duration {
	wait := max(p.Save, min(lastSaveTime, p.End/2)+requestMargin)
	return max(p.End, wait+p.Step)
}

// ownerWait returns how long a request waits for a key that another agent is stopping: 30s.
func (p StopPlan) ownerWait() time.Duration {
	return min(max(p.releaseLimit(), 15*time.Second), 2*time.Minute)
}

// hookLimit returns when a hook with a timeout ends, however busy the service is: 60s for 10s.
func (p StopPlan) hookLimit(timeout time.Duration) time.Duration {
	return max(timeout, min(max(6*timeout, p.releaseLimit()), 30*time.Minute))
}

// signalDelay returns how long a wrapper gets to pass SIGTERM on to its children.
func (p StopPlan) signalDelay() time.Duration { return p.Step / 2 }

// StopStep describes a point of the plan to operators.
type StopStep struct {
	Step  string `json:"step"`
	Limit string `json:"limit"`
}

// StopSteps returns the points of the plan, counted from the signal. A gateway has only the last.
func (c *Config) StopSteps() []StopStep {
	p := c.StopPlan()
	at := func(point time.Duration) string { return (c.Member.Linger + point).String() }
	exit := StopStep{"The agent exits", at(p.End)}
	if c.isGateway() {
		return []StopStep{exit}
	}
	return []StopStep{{"The keys stop", at(p.Serve)}, {"The save begins", at(p.Save)}, exit}
}
