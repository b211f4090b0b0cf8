package lookupclient

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/jobhook"
)

// This file stops the activations whose values the database has lost, as in a failover, and reports that loss.
// docs/internals/failover.md has the design.

// historyWatch follows the table of one State of package sqlstate.
type historyWatch struct {
	m       *Member
	history jobhook.History
	kinds   []string // that have the State
	losses  int      // that have been handled
}

// watchHistories starts a watch for each State, which runs until the member is closed.
func (m *Member) watchHistories() {
	kinds := map[anyState][]string{}
	for name, k := range m.config.Kinds {
		if k.state != nil && k.state.scanner() != nil {
			kinds[k.state] = append(kinds[k.state], name)
		}
	}
	for state, names := range kinds {
		w := &historyWatch{m: m, history: state.scanner(), kinds: names, losses: state.scanner().Losses()}
		go func() {
			for ctxtime.Wait(m.ctx, keywork.HistoryCheckInterval) {
				w.check(m.ctx)
			}
		}()
	}
}

// check ignores the errors of the database. The next check repeats its work, and the claims and writes report an outage.
func (w *historyWatch) check(ctx context.Context) {
	// An idle process sends no statement, so that a database which sleeps without them can do so.
	_ = w.history.Check(ctx, len(w.m.table.loadedRows(w.kinds, 1)) > 0)
	losses := w.history.Losses()
	if losses == w.losses {
		return
	}
	loaded := w.m.table.loadedRows(w.kinds, math.MaxInt)
	confirmed := make([]*jobhook.Confirmed, len(loaded))
	for i, row := range loaded {
		confirmed[i] = row.confirmed
	}
	ahead, err := w.history.FindAhead(ctx, confirmed)
	if err != nil {
		return
	}
	w.losses = losses
	for _, i := range ahead {
		private.Of(loaded[i].activation).Discard()
	}

	keys := map[string][]string{}
	for _, id := range w.history.TakeLost() {
		keys[id.Kind] = append(keys[id.Kind], id.Key)
	}
	if len(keys) == 0 { // only claims are lost, but the writes of other processes may be too
		keys[w.kinds[0]] = nil
	}
	for _, kind := range slices.Sorted(maps.Keys(keys)) {
		w.m.work.ReportLostWrites(kind, keys[kind])
	}
}
