// Package termprobe confirms a leader without a write: it asks the voters for their Raft terms.
//
// A voter enters a term before its vote in that term counts. So if a majority still reports the
// leader's term after a lookup has arrived, no successor had been elected when it arrived.
// docs/internals/leases.md#term-probes has the rules, P1 to P5.
//
// A [Tally] decides whether the reports confirm the leader. A [Poller] collects them.
package termprobe

import "slices"

// Report is the term that a server was in, at some time after the lookups arrived (P1).
// The zero value confirms nothing.
type Report struct {
	Server string
	Term   uint64
}

// Tally counts the reports for one probe.
type Tally struct {
	term        uint64
	unconfirmed []string // the voters that have not reported term
	missing     int      // how many of them a majority needs
}

// NewTally returns a tally for the leader of term. It takes ownership of voters.
func NewTally(term uint64, voters []string) *Tally {
	return &Tally{term: term, unconfirmed: voters, missing: len(voters)/2 + 1}
}

// Add counts r if it is a voter's first report of the leader's term (P3). It returns whether r counts.
func (t *Tally) Add(r Report) bool {
	if r.Term != t.term {
		return false
	}
	i := slices.Index(t.unconfirmed, r.Server)
	if i < 0 {
		return false
	}
	t.unconfirmed = slices.Delete(t.unconfirmed, i, i+1)
	t.missing--
	return true
}

// Confirmed reports whether a majority of the voters has reported the leader's term.
func (t *Tally) Confirmed() bool { return t.missing <= 0 }
