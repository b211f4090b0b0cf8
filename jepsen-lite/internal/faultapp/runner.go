package faultapp

import (
	"fmt"
	"slices"
	"strings"

	"github.com/berth/berth/internal/faulttable"
)

const (
	// roundCellsMax limits the cells that share a takeover. Each takes a connection to the database.
	roundCellsMax = 16
	// fruitlessRoundsMax limits the tries to reach a cell, before it is reported as not tested.
	fruitlessRoundsMax = 3
)

// A miss says why a cell was not reached, and what the user can change.
type miss string

const (
	missNotHeld miss = "because it could not be held: make each request send the same statements, and turn off background jobs"
	missAborted miss = "because the database closed its connection first: " +
		"for the test, raise the timeout of idle transactions, or lower --lease"
	missNoWrites miss = "because no other write was acknowledged in time: let the service serve the key again after an error"
	missTooLate  miss = "because the new owner or the broken connection came too early: turn off background jobs"
)

// played is the outcome of a trial.
type played struct {
	missed  miss // empty if the cell was reached
	arrival arrival
	// racing indicates that an acknowledgement by the old owner could lose a write.
	racing bool
	// senderWaited indicates that the old owner still waited for the database when its statement arrived.
	senderWaited bool
	// respondedEarly indicates that the owner has responded while its statement was still held.
	respondedEarly bool
}

// runner runs the cells of an experiment in rounds. A round holds the statements of one owner, each for
// another key, plays their fates, and reads the results. Only a takeover is slow enough to be shared.
type runner struct {
	*attempt
	isolation *isolation // nil unless the experiment has takeovers

	rounds    int
	started   int // how many cells were passed to run, or skipped
	reached   []*trial
	unreached []unreached
	// unread has the keys that wait for readAfterCrash.
	unread []*key
}

type unreached struct {
	cell
	why miss
}

// run runs rounds until each cell was reached, or is recorded as unreached. Its progress also counts the
// cells that the experiment runs later.
func (r *runner) run(pending []cell, later int) {
	r.started += len(pending)
	fruitless := 0 // the consecutive rounds that have reached no cell
	for len(pending) > 0 && !r.decided() {
		r.logProgress("%d of %d faults", r.started-len(pending), r.started+later)
		first := pending[0]
		if r.isNeverHeld(first) {
			r.unreached, pending = append(r.unreached, unreached{first, missNotHeld}), pending[1:]
			continue
		}
		round := nextRound(pending)
		if fruitless > 0 {
			round = round[:1] // the others may have used up the timeout of its transaction
		}
		trials := r.runRound(round)
		before := len(pending)
		pending = slices.DeleteFunc(slices.Clone(pending), func(c cell) bool { return wasReached(trials, c) })
		if fruitless++; len(pending) < before {
			fruitless = 0
			continue
		}
		why := trials[0].missed
		hopeless := len(round) == 1 && (why == missAborted || why == missNoWrites)
		if hopeless || fruitless == fruitlessRoundsMax {
			r.unreached, pending = append(r.unreached, unreached{first, why}), pending[1:]
			fruitless = 0
		}
	}
	r.readAfterCrash()
}

func wasReached(trials []*trial, c cell) bool {
	return slices.ContainsFunc(trials, func(t *trial) bool { return t.cell == c && t.missed == "" })
}

// isNeverHeld reports whether another cell has already waited for the same statement in vain.
func (r *runner) isNeverHeld(c cell) bool {
	return slices.ContainsFunc(r.unreached, func(u unreached) bool {
		return u.why == missNotHeld && u.Phase == c.Phase && u.statement == c.statement
	})
}

// nextRound returns the first cells that can share a round. They have one fate, because their keys may
// share a connection.
func nextRound(pending []cell) []cell {
	n := 1
	if pending[0].HasTakeover() {
		for n < min(len(pending), roundCellsMax) && pending[n].Fate == pending[0].Fate {
			n++
		}
	}
	return pending[:n]
}

// runRound returns a trial for each cell, in their order.
func (r *runner) runRound(cells []cell) []*trial {
	owner, trials := r.prepareTrials(r.withWitness(cells))
	for _, t := range trials {
		t.missed = missNotHeld
	}
	held := r.holdAll(owner, trials)
	if len(held) == 0 {
		r.heal()
		return trials
	}
	r.rounds++
	for _, t := range held {
		t.missed = ""
		r.note(t.key, "%s", t.Step())
		if t.Fate == faulttable.ResponseLost {
			t.Mute()
			r.deliver(t, lockTime)
		}
	}
	if cells[0].HasTakeover() {
		r.playTakeover(owner, held)
	} else {
		r.playAtOwner(held[0])
	}
	r.readResults(held)
	r.countRaces(held)

	trials = slices.DeleteFunc(trials, (*trial).isWitness)
	for _, t := range trials {
		if t.missed == "" {
			r.reached = append(r.reached, t)
		}
	}
	return trials
}

// noteUnreached names each unreached cell, in one line for each reason.
func (r *runner) noteUnreached() {
	for _, first := range r.unreached {
		var rows []string
		for _, u := range r.unreached {
			if u.why != first.why {
				continue
			}
			if text := r.describeUnreached(u.Row, u.why); !slices.Contains(rows, text) {
				rows = append(rows, text)
			}
		}
		r.noteUntested(fmt.Sprintf("%s, %s", strings.Join(rows, "; "), first.why))
	}
}

// describeUnreached names a row, and its cells that were missed for one reason.
func (r *runner) describeUnreached(row *faulttable.Row, why miss) string {
	var places []string
	for _, u := range r.unreached {
		if u.Row == row && u.why == why {
			places = append(places, u.place())
		}
	}
	slices.Sort(places)
	return fmt.Sprintf("%s (statement %s)", row, strings.Join(slices.Compact(places), ", "))
}

// countReached says how many of the reached trials have each of the texts that describe returns.
func (r *runner) countReached(describe func(*trial) string) string {
	var texts []string
	counts := map[string]int{}
	for _, t := range r.reached {
		text := describe(t)
		if counts[text]++; counts[text] == 1 {
			texts = append(texts, text)
		}
	}
	for i, text := range texts {
		texts[i] = fmt.Sprint(counts[text], " ", text)
	}
	return strings.Join(texts, ", ")
}
