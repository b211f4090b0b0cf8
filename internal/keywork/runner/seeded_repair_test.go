package runner

import (
	"errors"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file adds an operator to the seeded ledger.

// dropOutcome is what an operator has been told about the drops of an entry.
type dropOutcome int

const (
	notDropped dropOutcome = iota
	maybeDropped
	dropped
)

// repair retries or drops a random entry of a key, in the background.
func (w *world) repair(key string) {
	entries, o := w.row(key).entries(), w.owner(key)
	if len(entries) == 0 {
		return
	}
	e := entries[w.intN(len(entries))]
	switch w.intN(4) {
	case 0:
		go func() { _, _ = o.queue.Retry(o.ctx, Selection{}, time.Now()) }()
	case 1:
		go func() { _, _ = o.queue.Retry(o.ctx, Selection{Token: e.Token}, time.Now()) }()
	default:
		go w.dropAndRecord(o, e)
	}
}

func (w *world) dropAndRecord(o *owner, e jobrow.Entry) {
	var outcome dropOutcome
	switch err := o.queue.Drop(o.ctx, e.Token); {
	case err == nil:
		outcome = dropped
	case errors.Is(err, ErrMayBeDropped):
		outcome = maybeDropped
	default:
		return
	}
	w.locked(func() { w.drops[e.Token] = max(w.drops[e.Token], outcome) })
}

func (w *world) dropOf(token string) (outcome dropOutcome) {
	w.locked(func() { outcome = w.drops[token] })
	if outcome == dropped && w.failovers.Load() > 0 {
		return maybeDropped
	}
	return outcome
}
