package keywork

import "github.com/berth/berth/internal/keywork/runner"

// This file reports the attempts of jobs and messages, and the work that is due.

// The types of the runner that a process needs for its metrics.
type (
	// Attempt describes the end of an attempt to run a job or to deliver a message.
	Attempt = runner.Attempt
	// Work identifies the jobs and messages of one kind and name.
	Work = runner.Work
	// Backlog describes the entries of one [Work] that are due.
	Backlog = runner.Backlog
)

// DurationBuckets returns the upper bounds of a histogram of [Attempt.Took], in seconds.
func DurationBuckets() []float64 {
	return []float64{.005, .025, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 150, 600, 3600}
}

// Backlogs returns the backlog of each name that has an entry. It looks at each entry, so call it only for a scrape.
func (h *Host) Backlogs() map[Work]Backlog { return h.runner.Backlogs() }
