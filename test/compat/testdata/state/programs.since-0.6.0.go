package main

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

func init() {
	commands["0.6.0"] = func() {
		runPrograms(map[string]func(string) any{"cache": cache, "warm-cache": warmCache, "restored": restored})
	}
}

// basket relies on each write to reset its total.
type basket struct {
	Items []string
	total int
}

func (b *basket) count() int {
	if b.total == 0 {
		b.total = len(b.Items)
	}
	return b.total
}

func cache(kind string) any { return fill(kind, open[basket]()) }

// warmCache also computes the total on load.
func warmCache(kind string) any {
	baskets := open[basket]()
	wrapClaim(baskets, func(_ placement.Identity, b *basket) { b.count() })
	return fill(kind, baskets)
}

func fill(kind string, baskets *lookupclient.State[basket]) (totals []int) {
	call := host(kind, baskets.Kind(lookupclient.Kind{}))
	for i := range 4 {
		if i == 2 {
			reload(call, baskets)
		}
		after := update(call, baskets, func(b *basket) {
			totals = append(totals, b.count())
			b.Items = append(b.Items, "tea")
		})
		totals = append(totals, after.count())
	}
	return totals
}

// restored has an overdue hold without an alarm, as after a restore of the database.
func restored(kind string) any {
	holds := open[string]()
	call := host(kind, holds.Kind(lookupclient.Kind{Alarm: func(ctx context.Context, a *activation) (time.Time, error) {
		return time.Time{}, holds.Set(ctx, a, "expired")
	}}))
	update(call, holds, func(state *string) { *state = "overdue" })
	return reload(call, holds)
}
