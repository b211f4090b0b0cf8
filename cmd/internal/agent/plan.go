package agent

import (
	"fmt"
	"time"
)

// The defaults of --stop-timeout and --leave-timeout. A timeout that has its default adapts to the other.
const StopTimeoutDefault, LeaveTimeoutDefault = 10 * time.Second, 30 * time.Second

const (
	// requestMargin lets a request that takes exactly its limit finish.
	requestMargin = 500 * time.Millisecond
	// releaseTime is reserved for releasing the keys after the service's exit.
	releaseTime = 3 * time.Second
)

// StopPlan has all time limits of a stop. Each step ends as soon as it has nothing to wait for.
type StopPlan struct {
	// SavesOnExit indicates that the keys wait for the service's exit. --leave-rate promises a gradual
	// release, and such keys are released together.
	SavesOnExit bool

	// These count from the signal, or from the end of --linger.
	Serve time.Duration // the keys stop, although long requests are running
	Save  time.Duration // the save begins, although requests are running
	Exit  time.Duration // the service is killed, but not before it has had Step
	End   time.Duration // the agent exits, unless the service is still saving

	// These count from the start of their step.
	Requests time.Duration // for those of a stopped key, also in a move
	Release  time.Duration // for stopping, saving and releasing all keys
	Step     time.Duration // for a deactivate hook without progress, and for the service's exit
	Delay    time.Duration // until the ports close
	Forward  time.Duration // for the forwarded requests after that
}

// StopPlan returns the plan for the settings.
func (c *Config) StopPlan() StopPlan {
	const otherSteps, saveTimeMin = 10 * time.Second, 5 * time.Second
	step, leave := c.StopTimeout, c.LeaveTimeout
	if leave == LeaveTimeoutDefault {
		leave = max(leave, 2*step+otherSteps, c.ShutdownDelay+otherSteps)
	}
	saveTime := min(saveTimeMin, leave/2)
	p := StopPlan{Requests: step, Step: step, Forward: step, Delay: c.ShutdownDelay}
	p.SavesOnExit = c.Hooks == "" && c.Member.LeaveRate == 0
	p.Save = max(min(step+requestMargin, leave), leave-max(step, saveTime))
	p.Release = max(leave, p.Save+saveTime)
	p.End = max(leave, min(step, leave)+2*step)
	if step == StopTimeoutDefault {
		p.Requests = min(max(step, leave-step), time.Hour-requestMargin) // the limit of Kind.StopTimeout
		p.Forward = p.End
		if p.SavesOnExit {
			p.Exit = max(0, leave-releaseTime)
		}
	}
	p.Serve = min(step, leave/3)
	if p.SavesOnExit { // the last request that is admitted gets half a step
		p.Serve = max(0, min(p.Requests, p.Save-step/2))
	}
	return p
}

// forwardTime returns how long forwarded requests get, if the ports close after elapsed.
func (p StopPlan) forwardTime(elapsed time.Duration) time.Duration {
	if elapsed > p.End+requestMargin { // the save has taken longer, and the agent was left running
		return p.Step
	}
	return min(p.Forward, p.End-elapsed)
}

// ownerWait returns how long a request waits for a key that another agent is stopping.
func (p StopPlan) ownerWait() time.Duration {
	return min(max(p.Release, p.Save+p.Step, 15*time.Second), 2*time.Minute)
}

// hookLimit returns when a hook with a timeout ends, however busy the service is.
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
		add(true, "Serve the keys while long requests run", "until %v", p.Serve)
		add(true, "Stop the keys, and finish their requests", "until %v", min(p.Save, p.Serve+p.Requests))
		add(!p.SavesOnExit, "Deactivate and release each key", "%v from the stop of the keys", p.Release)
		const exit = "Send SIGTERM, and wait for the exit"
		add(p.Exit == 0, exit, "%v", p.Step)
		add(p.Exit > 0, exit, "%v, or until %v if that is later", p.Step, p.Exit)
		add(p.SavesOnExit, "Release all keys", "%v, or until %v if that is later", releaseTime, p.Release)
	}
	add(true, "Keep forwarding", "%v, but only until %v", p.Delay, p.End)
	add(true, "Close the ports, and finish forwarded requests", "%v, but only until %v", p.Forward, p.End)
	return steps
}
