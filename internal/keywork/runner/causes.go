package runner

import (
	"context"
	"errors"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file finds out why a table lacks a [jobrow.Cause]. Usually the database has lost it. The owner of the cause's row
// then fails its next write, and the message continues from what the database still has.
//
// But the two rows may also be in different tables with the same ID, as with a copied table or a pool for each tenant.
// The cause would then never be found. A lost commit does not return, so that case is proven once the owner of the
// cause's row has stored a further write on top of the missing one. The messages between the two kinds then go without
// causes, for the life of the process.

// KindPair names the kinds of a message's sender and receiver.
type KindPair struct{ From, To string }

func (q *Queue) kindsOf(to string) KindPair { return KindPair{q.id.Kind, jobrow.IdentityOf(to).Kind} }

// mayShareTable reports whether the messages to a receiver have causes.
func (q *Queue) mayShareTable(to string) bool {
	_, areSeparate := q.runner.separateTables.Load(q.kindsOf(to))
	return !areSeparate
}

func (q *Queue) recordSeparateTables(to string) {
	kinds := q.kindsOf(to)
	if _, wasKnown := q.runner.separateTables.Swap(kinds, true); !wasKnown && q.runner.config.OnSeparateTables != nil {
		q.runner.config.OnSeparateTables(kinds)
	}
}

// commitFor returns the commit for a delivery to a receiver. It covers all messages that the queue has had so far.
func (q *Queue) commitFor(to string) jobrow.Commit {
	if !q.mayShareTable(to) {
		return jobrow.Commit{}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.commit
}

// checkOwnRow handles a receiver whose table lacks the sender's commit. It makes a write that changes nothing.
func (a *attempt) checkOwnRow(ctx context.Context) error {
	if err := a.queue.amend(ctx, jobrow.Amendment{Token: a.entry.Token}); err != nil {
		return a.failToWrite(ctx, err)
	}
	a.queue.recordSeparateTables(a.entry.To)
	return nil
}

// recordAck is [Queue.record] for an ack that may refer to another table. If the ack's commit is missing, the next delivery
// makes the receiver write, which shows whether that commit was lost.
func (a *attempt) recordAck(ctx context.Context, d jobrow.Delivery, ack jobrow.Ack) error {
	if ack.Commit.Follows(a.missing) {
		a.queue.recordSeparateTables(d.To)
	}
	if !a.queue.mayShareTable(d.To) {
		ack.Commit = jobrow.Commit{}
	}
	err := a.queue.record(ctx, d, ack)
	if missing, ok := errors.AsType[*jobrow.MissingCauseError](err); ok && missing.Row == ack.Commit.Row {
		a.missing = ack.Commit
	}
	return err
}
