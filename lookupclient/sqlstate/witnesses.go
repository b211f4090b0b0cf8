package sqlstate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/placement"
)

// This file chooses the commits that history.go looks for. A failover loses a database's last commits, and a pause follows
// those. So it is enough to keep the last few commits of each short period.

const (
	witnessPeriod      = 250 * time.Millisecond
	witnessesPerPeriod = 32
	// witnessesMax leaves room for the periods between two checks, and for the rows whose writes have failed.
	witnessesMax = 1024
	// witnessAgeMax is how long a witness stays valid without a check. Its row may be deleted and purged meanwhile, which
	// takes a day.
	witnessAgeMax = time.Hour
)

// witness is a confirmed state of a row.
type witness struct {
	jobhook.ConfirmedRow
	// ctx has the values of the claim or the write, by which a pool may have chosen a tenant's table. A check that finds
	// the row replaces them with its own, so that no request stays in memory.
	ctx    context.Context
	number uint64 // grows with each witness
}

// witnesses is safe for concurrent use.
type witnesses struct {
	mu          sync.Mutex
	count       uint64
	period      [witnessesPerPeriod]witness // the oldest is replaced first
	periodStart time.Time
	kept        map[placement.Identity]witness
	// checked is count when the last successful check began.
	checked   uint64
	checkedAt time.Time
}

// add records a commit that has just been confirmed.
func (ws *witnesses) add(ctx context.Context, row jobhook.ConfirmedRow) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if now := time.Now(); now.Sub(ws.periodStart) >= witnessPeriod {
		ws.endPeriod()
		ws.periodStart = now
	}
	w := ws.next(ctx, row)
	ws.period[w.number%witnessesPerPeriod] = w
	if _, isKept := ws.kept[row.ID]; isKept {
		ws.kept[row.ID] = w
	}
}

// doubt keeps the last commit of a row whose write has failed. The row is about to get a new owner, after which only its
// load can show a loss.
func (ws *witnesses) doubt(ctx context.Context, row jobhook.ConfirmedRow) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.keep(ws.next(ctx, row))
}

func (ws *witnesses) next(ctx context.Context, row jobhook.ConfirmedRow) witness {
	ws.count++
	return witness{row, ctx, ws.count}
}

func (ws *witnesses) endPeriod() {
	for _, w := range ws.period {
		if w.number > 0 {
			ws.keep(w)
		}
	}
	clear(ws.period[:])
}

func (ws *witnesses) keep(w witness) {
	if ws.kept == nil {
		ws.kept = map[placement.Identity]witness{}
	}
	if other, isKept := ws.kept[w.ID]; other.number < w.number && (isKept || len(ws.kept) < witnessesMax) {
		ws.kept[w.ID] = w
	}
}

// find returns the latest witness of a row.
func (ws *witnesses) find(id placement.Identity) (latest witness, isFound bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.expire()
	latest = ws.kept[id]
	for i := range ws.period {
		if w := &ws.period[i]; w.number > latest.number && w.ID == id {
			latest = *w
		}
	}
	return latest, latest.number > 0
}

func (ws *witnesses) expire() {
	if !ws.checkedAt.IsZero() && time.Since(ws.checkedAt) > witnessAgeMax {
		maps.DeleteFunc(ws.kept, func(_ placement.Identity, w witness) bool { return w.number <= ws.checked })
		ws.checkedAt = time.Time{}
	}
}

// list returns the witnesses for a check, the latest first. With onlyIfNew, it returns none if the last check has had all.
func (ws *witnesses) list(onlyIfNew bool) []witness {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.endPeriod()
	ws.expire()
	list := slices.SortedFunc(maps.Values(ws.kept), func(a, b witness) int { return cmp.Compare(b.number, a.number) })
	if onlyIfNew && len(list) > 0 && list[0].number <= ws.checked {
		return nil
	}
	return list
}

// settle ends the check of a list. Only the latest witnesses stay, for a failover that comes before any further commit. They
// take on what the check has found, so they follow their rows to other owners.
func (ws *witnesses) settle(list []witness, found map[string]record, values context.Context) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.checked, ws.checkedAt = max(ws.checked, list[0].number), time.Now()
	staying := 0
	for _, w := range list {
		if ws.kept[w.ID].number != w.number {
			continue
		}
		r, exists := found[w.ID.String()]
		if !exists || staying == witnessesPerPeriod || lossOf(w.ConfirmedRow, r, true) != noLoss {
			delete(ws.kept, w.ID)
			continue
		}
		staying++
		w.IsPurgeable = w.IsPurgeable || r.epoch != int64(w.Epoch) || r.version != w.Version // the check reads no value
		w.ctx, w.Epoch, w.Version = values, placement.Epoch(r.epoch), r.version
		ws.kept[w.ID] = w
	}
}
