package jobrow

import (
	"fmt"
	"time"
)

// This file has what an application may decide about its jobs: the policy of a name, and the time of a retry.

// The limits of a policy. The libraries for Node.js and Python have the same.
const (
	// RunningMax is the default of [Policy.MaxRunning].
	RunningMax = 256
	// TimeoutMax limits [Policy.Timeout].
	TimeoutMax = 24 * time.Hour
	// PolicyRunningMax limits [Policy.MaxRunning].
	PolicyRunningMax = 4096
)

// NoTimeout is the [Policy.Timeout] of a job that is never aborted for its duration. It equals lookupclient.Never.
const NoTimeout time.Duration = -1

// Policy has the settings for the jobs of one kind and name. Zero selects the default of each.
type Policy struct {
	// Timeout limits each attempt, including the commit of its result. By default, an attempt is aborted only if
	// it seems to hang.
	Timeout time.Duration
	// MaxRunning limits how many of the jobs run concurrently in one process. The default is [RunningMax].
	MaxRunning int
}

// Validate returns an error if a setting is out of range.
func (p Policy) Validate() error {
	switch {
	case p.Timeout != NoTimeout && (p.Timeout < 0 || p.Timeout > TimeoutMax):
		return fmt.Errorf("the Timeout is %v: must be 0 to %v, or Never", p.Timeout, TimeoutMax)
	case p.MaxRunning < 0 || p.MaxRunning > PolicyRunningMax:
		return fmt.Errorf("MaxRunning is %d: must be 0 to %d", p.MaxRunning, PolicyRunningMax)
	}
	return nil
}

// RetryError is an error by which a job's handler chooses the delay before its next attempt. Inside a
// [HandlerError], it replaces the backoff of that one failure.
type RetryError struct {
	After time.Duration
	Err   error // may be nil
}

func (e *RetryError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("the job has asked for a retry after %v", e.After)
	}
	return e.Err.Error()
}

func (e *RetryError) Unwrap() error { return e.Err }
