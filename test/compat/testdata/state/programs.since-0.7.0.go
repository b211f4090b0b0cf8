package main

import (
	"context"

	"github.com/berth/berth/lookupclient"
)

func init() {
	commands["0.7.0"] = func() {
		runPrograms(map[string]func(string) any{"batch": batch, "tables": tables})
	}
}

// batch relies on Batch to reset a cache, as Update does.
func batch(kind string) any {
	baskets := open[basket]()
	call := host(kind, baskets.Kind(lookupclient.Kind{}))
	var totals []int
	for range 3 {
		call(func(ctx context.Context, a *activation) error {
			after, err := baskets.Batch(ctx, a, func(b *basket) error {
				totals = append(totals, b.count())
				b.Items = append(b.Items, "tea")
				return nil
			})
			totals = append(totals, after.count())
			return err
		})
	}
	return []any{totals, reload(call, baskets)}
}

// tables lists the tables that sqlstate has created.
func tables(string) any {
	open[basket]()
	var names string
	must(0, db.QueryRow("SELECT group_concat(name) FROM sqlite_master WHERE type = 'table'").Scan(&names))
	return names
}
