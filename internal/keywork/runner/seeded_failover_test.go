package runner

import (
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// The promises of TestSeeded hold for what the database still has, although it goes back to an earlier commit at any
// moment. It breaks no connection then, so the writes in flight reach the earlier state, and no owner notices by an error.
func TestSeededFailovers(t *testing.T) {
	runSeeded(t, func(w *world) {
		w.step()
		if w.intN(6) == 0 {
			// Half of the failovers come while the step's first message is in flight.
			delay := w.upTo([]time.Duration{150 * time.Millisecond, 5 * time.Second}[w.intN(2)])
			lost := 1 + w.intN([]int{2, 8, 40}[w.intN(3)])
			time.AfterFunc(delay, func() { w.goBack(lost) })
		}
	})
}

// A copy of a table has the original's ID, so each cause in the other table seems lost.
func TestMessagesArriveBetweenTablesWithOneID(t *testing.T) {
	for _, isRepeat := range []bool{false, true} { // the receiver checks no cause for a message that it already has
		runWorld(t, func(w *world) {
			w.hasTablePerKind = true
			w.change("wallet/1", func(*row) {})
			w.change("cart/1", func(r *row) {
				r.send("wallet/1", 0)
				if isRepeat {
					_, _ = w.arrive(w.Context(), jobrow.Delivery{From: "cart/1", To: "wallet/1", Messages: r.entries()})
				}
			})
			pass(10 * time.Second)
			want(w, "the received messages", len(w.row("wallet/1").received), 1)
			want(w, "the entries that are left", len(w.row("cart/1").entries()), 0)
			want(w, "the kinds with separate tables", fmt.Sprint(w.separate), "[{cart wallet}]")
		})
	}
}

// findCauses does what a store does before it writes a row. The caller holds mu.
func (w *world) findCauses(key string, causes []jobrow.Cause) error {
	for _, c := range causes {
		r := w.rows[c.Row]
		if w.hasTablePerKind && jobrow.IdentityOf(c.Row).Kind != jobrow.IdentityOf(key).Kind {
			r = row{}
		}
		hasCommit := r.epoch == c.Epoch && int64(r.version) >= c.Version
		if !hasCommit && !c.IsIn(&r.header) {
			return &jobrow.MissingCauseError{Row: c.Row}
		}
	}
	return nil
}

func (o *owner) commitOf(version int) jobrow.Commit {
	return jobrow.Commit{Row: o.key, Epoch: o.epoch, Version: int64(version)}
}

// report tells the queue about the owner's copy.
func (o *owner) report(report jobrow.Report) {
	o.confirmed, report.Commit = o.copy.version, o.commitOf(o.copy.version)
	o.queue.Report(report)
}

// end stops an owner whose row has gone back, and gives the key another.
func (o *owner) end() {
	o.stop()
	w := o.world
	w.locked(func() {
		if w.owners[o.key] == o {
			w.owners[o.key] = w.newOwner(o.key, o.epoch+1)
		}
	})
}

// earlierRow is a row as it was before a commit.
type earlierRow struct {
	key string
	row row
}

// setRow commits a row. The caller holds mu.
func (w *world) setRow(key string, r row) {
	w.undo = append(w.undo, earlierRow{key, w.rows[key]})
	w.rows[key] = r
}

// goBack makes the database lose its last commits.
func (w *world) goBack(commits int) {
	w.failovers.Add(1)
	w.locked(func() {
		for range min(commits, len(w.undo)) {
			last := w.undo[len(w.undo)-1]
			w.rows[last.key], w.undo = last.row, w.undo[:len(w.undo)-1]
		}
	})
}
