package isolation

import (
	"strings"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// summaryInterval is the minimum time between two summaries of one kind.
const summaryInterval = 10 * time.Second

// FailureCounter counts failed activations by kind, for the log. The zero value is ready to use.
type FailureCounter struct{ kinds map[string]*FailureSummary }

// FailureSummary is the number of a kind's failed activations since its previous summary, and the
// first of them.
type FailureSummary struct {
	Count    int
	Identity placement.Identity
	Member   placement.MemberID
	Failure  string

	due lease.Instant
}

// Observe counts a change if it is a failure, a timeout or a crash.
func (f *FailureCounter) Observe(c *fsm.Change) {
	if c.Type != fsm.PlacementChanged || c.Failed == nil || !c.Failed.Code.Crash() {
		return
	}
	s := f.kinds[c.Identity.Kind]
	if s == nil {
		s = new(FailureSummary)
		if f.kinds == nil {
			f.kinds = map[string]*FailureSummary{}
		}
		f.kinds[strings.Clone(c.Identity.Kind)] = s
	}
	s.Count++
	if s.Count == 1 {
		s.Identity, s.Failure = c.Identity, c.Failed.String()
		if c.Former != nil {
			s.Member = c.Former.ID
		}
	}
}

// Step returns the summaries that are due. The first failure of a kind is due immediately.
func (f *FailureCounter) Step(now lease.Instant) (due []FailureSummary) {
	for kind, s := range f.kinds {
		switch {
		case now < s.due:
		case s.Count == 0:
			delete(f.kinds, kind)
		default:
			due = append(due, *s)
			*s = FailureSummary{due: now.Add(summaryInterval)}
		}
	}
	return due
}
