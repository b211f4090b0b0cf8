package faultapp

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/berth/berth/internal/faulttable"
)

// A late write that the database wrongly accepts is lost only if the old owner also acknowledges it. When
// a frozen owner resumes, that response races with its check of the lease, which cancels the request. So
// such a cell is repeated until its race is decided:
//
//   - An acknowledgement decides it.
//   - Behind an agent, so does any response of the service, which has kept running and has seen the result.
//   - So does any response of a frozen service that needs another statement first. The race is over by then.
//   - Otherwise an error may only mean that the request was canceled. Such a round counts if the service
//     has acknowledged a witness: a write that was held too, but has not been overtaken.

const (
	// witnessedRounds decide a race. One is not enough, because each request has its own race.
	witnessedRounds = 3
	// repeatsMax limits the rounds that repeat races, and fruitlessRepeatsMax the consecutive ones that
	// count for none.
	repeatsMax, fruitlessRepeatsMax = 24, 12
)

const (
	missNoResponse miss = "with an acknowledgement, because the old owner too often noticed its lost lease first: " +
		"unless sqlstate stores the key, repeat --faults freeze on an idle machine"
	missGaveUp miss = "with an acknowledgement, because the old owner stopped waiting for the database: " +
		"for the test, raise its timeout, or lower --lease"
)

// witnessRow is no fault: the statement arrives late, but no other instance has claimed its key.
var witnessRow = &faulttable.Row{Phase: faulttable.Write, Fate: faulttable.Late}

func (c cell) isWitness() bool { return c.Row == witnessRow }

// race is a cell whose harm needs the old owner's acknowledgement.
type race struct {
	cell
	decided   bool
	witnessed int  // the rounds in which only the witness was acknowledged
	why       miss // it is not decided yet
}

// races has the races of an experiment, in the order in which they are repeated.
type races struct {
	all []*race
	// progress grows with each round that counts for a race.
	progress int
	// afterResponse is how many statements of a write are known to follow its response, as for an outbox.
	afterResponse int
}

func (rs *races) open() (cells []cell) {
	for _, x := range rs.all {
		if !x.decided {
			cells = append(cells, x.cell)
		}
	}
	return cells
}

// lastBeforeResponse returns the last statement of a write that its response may wait for.
func (r *runner) lastBeforeResponse(phase faulttable.Phase) statement {
	lastFirst := r.statementsOf(phase)
	return lastFirst[min(r.isolation.races.afterResponse, len(lastFirst)-1)]
}

// withWitness adds a witness to a round that needs one. It comes second, so that it neither is crowded
// out of a small pool of connections, nor takes the only one.
func (r *runner) withWitness(cells []cell) []cell {
	hasRaces := r.isolation != nil && r.isolation.races != nil && cells[0].Fate == faulttable.Late
	if !hasRaces || r.cluster.instances[0].isAgent() {
		return cells
	}
	witness := cell{Row: witnessRow, statement: r.lastBeforeResponse(faulttable.Write), gate: noGate}
	return slices.Insert(slices.Clone(cells), 1, witness)
}

// countRaces records the races of a round whose requests have all ended.
func (r *runner) countRaces(held []*trial) {
	if r.isolation == nil || r.isolation.races == nil {
		return
	}
	rs := r.isolation.races
	witnessed := false
	if i := slices.IndexFunc(held, (*trial).isWitness); i >= 0 && held[i].response.Acknowledged() {
		if witnessed = !held[i].respondedEarly; !witnessed {
			rs.afterResponse++
		}
	}
	for _, t := range held {
		i := slices.IndexFunc(rs.all, func(x *race) bool { return x.cell == t.cell })
		if i < 0 && t.racing {
			i, rs.all = len(rs.all), append(rs.all, &race{cell: t.cell})
		}
		if i >= 0 && r.countRound(rs.all[i], t, witnessed) {
			rs.progress++
		}
	}
}

// countRound reports whether a trial counts for its race.
func (r *runner) countRound(x *race, t *trial, witnessed bool) bool {
	// Only an agent replaces the response of an owner that got the request directly.
	responded := t.racing && t.senderWaited && (t.response.fromService() || !t.owner.isAgent())
	isWrite := t.Phase == faulttable.Write || t.Phase == faulttable.FirstWrite
	mayBeCanceled := !t.owner.isAgent() && isWrite && t.statement == r.lastBeforeResponse(t.Phase)
	switch {
	case t.racing && t.response.Acknowledged(), responded && !mayBeCanceled:
		x.decided = true
		return true
	case responded && witnessed:
		x.witnessed++
		x.decided = x.witnessed >= witnessedRounds
		return true
	case t.missed != "":
		x.why = t.missed
	case !t.senderWaited:
		x.why = missGaveUp
	default:
		x.why = missNoResponse
	}
	return false
}

// repeatRaces repeats the races until each is decided, or is recorded as unreached. It says how many were decided.
func (r *runner) repeatRaces() string {
	rs := r.isolation.races
	fruitless := 0
	for range repeatsMax {
		if fruitless == fruitlessRepeatsMax || len(rs.open()) == 0 || r.decided() {
			break
		}
		r.logProgress("%d of %d races", len(rs.all)-len(rs.open()), len(rs.all))
		before := rs.progress
		r.runRound(nextRound(rs.open()))
		if fruitless++; rs.progress > before {
			fruitless = 0
		}
		// A round may have room for only some races, so another comes first in the next.
		i := slices.IndexFunc(rs.all, func(x *race) bool { return !x.decided })
		rs.all = slices.Concat(rs.all[i+1:], rs.all[:i+1])
	}
	r.readAfterCrash()
	for _, x := range rs.all {
		if !x.decided {
			r.unreached = append(r.unreached, unreached{x.cell, cmp.Or(x.why, missNoResponse)})
		}
	}
	return fmt.Sprintf("the old owner could respond in %d of %d races", len(rs.all)-len(rs.open()), len(rs.all))
}
