package agent

import (
	"fmt"
	"time"
)

// This file turns the flags into the time limits of a stop, by the priorities in the package's
// documentation. The examples use the defaults for all flags that they do not name.

// The defaults of --stop-timeout and --leave-timeout.
const StopTimeoutDefault, LeaveTimeoutDefault = 10 * time.Second, 30 * time.Second

const (
	// requestMargin lets a request that takes exactly its limit finish.
	requestMargin = 500 * time.Millisecond
	// requestsMax is the limit of [lookupclient.Kind.StopTimeout], which also includes the margin.
	requestsMax = time.Hour - requestMargin
	// saveReserve is the end of --leave-timeout, which no request may take from the save.
	saveReserve = 5 * time.Second
	// releaseTime is reserved for releasing the keys after the service's exit.
	releaseTime = 3 * time.Second
)

// StopPlan has all time limits of a stop. Each step ends as soon as it has nothing to wait for.
type StopPlan struct {
	// SavesOnExit indicates that the keys wait for the service's exit. --leave-rate promises a gradual
	// release, and such keys are released together.
	SavesOnExit bool
	// ServesDuringAny indicates that any long request keeps the keys served until Serve. Otherwise only
	// a GET without a response does.
	ServesDuringAny bool

	// These count from the signal, or from the end of --linger.
	Serve    time.Duration // the keys stop, although long requests are running
	Save     time.Duration // the save begins, although requests are running
	LastSave time.Duration // likewise for a key that was served beyond Serve, until its turn to stop
	Exit     time.Duration // the service is killed, but not before it has had Step
	Forward  time.Duration // forwarded requests end, but not before they have had Step
	End      time.Duration // the agent exits, unless the service is still saving

	// These count from the start of their step.
	Requests time.Duration // for those of a stopped key, also in a move
	Release  time.Duration // for stopping, saving and releasing all keys
	Step     time.Duration // for a deactivate hook without progress, and for the service's exit
	Delay    time.Duration // until the ports close
}

// StopPlan returns the plan for the settings.
func (c *Config) StopPlan() StopPlan {
	step := c.StopTimeout
	leave := c.leaveTime()
	p := StopPlan{Requests: step, Step: step, Delay: c.ShutdownDelay}
	p.SavesOnExit = c.Hooks == "" && c.Member.LeaveRate == 0

	// A supervisor sends SIGKILL soon after leave, so the save comes first. The latest start is at
	// 25.5s, or at 4.5s with --leave-timeout 8s.
	reserve := min(saveReserve, leave/2)
	p.LastSave = leave - reserve + min(requestMargin, reserve/2)

	// If there is time, the requests and the save each get a step, and the requests get the rest too.
	// That is 20s, or 25.5s with --leave-timeout 30s --stop-timeout 25s.
	p.Save = min(max(step+requestMargin, leave-step), p.LastSave)

	// The last request that is admitted gets a whole step: 20s - 10s - 0.5s = 9.5s.
	p.Serve = max(0, p.Save-step-requestMargin)

	// A short --stop-timeout asks for a quick stop. From the default up, a step that needs longer may
	// use the time that the others leave.
	if step >= StopTimeoutDefault {
		// A move has no deadline, so a larger step takes nothing from its requests. They get 20s, or
		// 21s with --stop-timeout 11s, or 60s with --leave-timeout 70s.
		p.Requests = min(max(step, leave-step, c.LeaveTimeout-StopTimeoutDefault), requestsMax)
		p.Forward = max(leave, LeaveTimeoutDefault)
		if p.SavesOnExit {
			p.ServesDuringAny = true
			p.Exit = max(0, leave-releaseTime) // 27s
		}
	}
	if !p.ServesDuringAny {
		// The wait for GETs delays every save, so it takes at most a step, and a third of leave. With
		// --stop-timeout 5s, a GET thus gets 10s, and any other request 5s.
		p.Serve = min(p.Serve, step, leave/3)
	}

	// The agent kills no service that is saving just because leave is too short for a step. The hooks
	// get 30s, or 12s with --leave-timeout 8s.
	p.Release = max(leave, min(step+requestMargin, leave)+reserve)

	// Nor does it shorten the exit and the forwarded requests, which get a step each after the running
	// requests. That ends at 30s, or at 28s with --leave-timeout 8s.
	p.End = max(leave, min(step, leave)+2*step)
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

// forwardTime returns how long forwarded requests get, if the ports close after elapsed.
func (p StopPlan) forwardTime(elapsed time.Duration) time.Duration {
	if elapsed > p.End+requestMargin { // the save has taken longer, and the agent was left running
		return p.Step
	}
	return min(max(p.Step, p.Forward-elapsed), p.End-elapsed)
}

// ownerWait returns how long a request waits for a key that another agent is stopping: 30s.
func (p StopPlan) ownerWait() time.Duration {
	return min(max(p.Release, p.Save+p.Step, 15*time.Second), 2*time.Minute)
}

// hookLimit returns when a hook with a timeout ends, however busy the service is: 60s for 10s.
func (p StopPlan) hookLimit(timeout time.Duration) time.Duration {
	return max(timeout, min(max(6*timeout, p.Release), 30*time.Minute))
}

// signalDelay returns how long a wrapper gets to pass SIGTERM on to its children.
func (p StopPlan) signalDelay() time.Duration { return p.Step / 2 }

// StopStep describes a step of the plan to operators.
type StopStep struct {
	Step  string `json:"step"`
	Limit string `json:"limit"`
}

// StopSteps returns the steps of a stop, in order.
func (c *Config) StopSteps() (steps []StopStep) {
	p := c.StopPlan()
	add := func(applies bool, step, format string, args ...any) {
		if applies {
			steps = append(steps, StopStep{step, fmt.Sprintf(format, args...)})
		}
	}
	add(c.Member.Linger > 0, "Linger", "%v; the other limits count from its end", c.Member.Linger)
	if !c.isGateway() {
		const serve = "Serve the keys while long requests run"
		add(p.ServesDuringAny, serve, "until %v", p.Serve)
		add(!p.ServesDuringAny, serve, "until %v, but only for GETs without a response", p.Serve)
		add(true, "Stop the keys, and finish their requests", "until %v", min(p.Save, p.Serve+p.Requests))
		add(!p.SavesOnExit, "Deactivate and release each key", "%v from the stop of the keys", p.Release)
		const exit = "Send SIGTERM, and wait for the exit"
		add(p.Exit == 0, exit, "%v", p.Step)
		add(p.Exit > 0, exit, "%v, or until %v if that is later", p.Step, p.Exit)
		add(p.SavesOnExit, "Release all keys", "%v, or until %v if that is later", releaseTime, p.Release)
	}
	add(true, "Keep forwarding", "%v, but only until %v", p.Delay, p.End)
	const closing = "Close the ports, and finish forwarded requests"
	add(p.Forward == 0, closing, "%v, but only until %v", p.Step, p.End)
	add(p.Forward >= p.End, closing, "until %v", p.End)
	add(p.Forward > 0 && p.Forward < p.End, closing, "%v, or until %v if that is later, but only until %v", p.Step, p.Forward, p.End)
	return steps
}
