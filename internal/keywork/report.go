package keywork

import (
	"time"

	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/placement"
)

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

// warnInterval is the least time between two warnings with the same subject.
const warnInterval = 10 * time.Second

// subject identifies the warnings that are throttled together. Many keys can fail for the same reason, so the log gets
// only an occasional example. Each name has its own subject, so that one failing job hides no other.
type subject struct {
	message string
	work    Work
}

// observe implements [runner.Config.Observe]. It counts an attempt, and logs the attempt if it has failed.
func (h *Host) observe(a Attempt) {
	h.config.Observe(a)
	if a.Err == nil {
		return
	}
	message := a.Summary()
	work := h.loggedNames.Limit(Work{Kind: a.Identity.Kind, Name: a.Name})
	repeats, ok := h.warnings.AllowCount(subject{message, work})
	if !ok {
		return
	}
	fields := []any{"kind", a.Identity.Kind, "identity", a.Identity.String(), "job", a.Name}
	if a.To != "" {
		fields = append(fields, "to", a.To)
	}
	fields = append(fields, "attempt", a.Number)
	if !a.Next.IsZero() {
		fields = append(fields, "next", a.Next)
	}
	fields = append(fields, "error", a.Err, h.config.RepeatsField, repeats)
	go h.config.Log().Warn(message, fields...) // the runner must not wait for a slow logger
}

// logRefusal logs a message that a key of this member cannot apply. Only the sender retries the message, but the
// operators of the receiver may not see the sender's log.
func (h *Host) logRefusal(receiver placement.Identity, sender, failure string) {
	const message = "cannot apply a message; its sender will retry it"
	if repeats, ok := h.warnings.AllowCount(subject{message, Work{Kind: receiver.Kind}}); ok {
		h.config.Log().Warn(message,
			"kind", receiver.Kind, "identity", receiver.String(), "from", sender, "error", failure, h.config.RepeatsField, repeats)
	}
}
