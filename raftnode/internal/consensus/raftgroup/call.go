package raftgroup

import (
	"errors"
	"slices"
	"sync"

	"github.com/berth/berth/fsm"
)

// call holds the commands that one caller proposed together.
type call struct {
	done     chan struct{}  // closed when all commands have an outcome
	trace    *proposalTrace // nil if the call is not traced
	items    []item         // one for each command
	priority priority

	mu        sync.Mutex
	remaining int       // commands without an outcome
	outcomes  []Outcome // by command
	finished  []bool    // by command: its outcome is set
}

func newCall(n int) *call {
	return &call{done: make(chan struct{}), remaining: n, outcomes: make([]Outcome, n), finished: make([]bool, n)}
}

// Outcome is the result of one command, or an error. See [ErrNotLeader] for the kinds of errors.
type Outcome struct {
	Result fsm.Result
	Err    error
}

func (c *call) finish(at int, o Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[at], c.finished[at] = o, true
	c.remaining--
	if c.remaining == 0 {
		close(c.done)
	}
}

// resolved reports whether every command has been applied or rejected.
func (c *call) resolved() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.remaining == 0 && !slices.ContainsFunc(c.outcomes, func(o Outcome) bool {
		_, unknown := errors.AsType[*UnknownError](o.Err)
		return unknown
	})
}

// partialOutcomes returns the outcomes so far, with the error unknown for commands that have none
// yet.
func (c *call) partialOutcomes(unknown error) []Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	outcomes := append([]Outcome(nil), c.outcomes...)
	for i := range outcomes {
		if !c.finished[i] {
			outcomes[i] = Outcome{Err: unknown}
		}
	}
	return outcomes
}
