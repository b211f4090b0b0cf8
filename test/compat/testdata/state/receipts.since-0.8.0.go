package main

import (
	"context"
	"fmt"
	"os"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

func init() { commands["receipts"] = repeatOrders }

// repeatOrders loads a file of SQL. It then orders two seats for each key, and prints the result.
func repeatOrders() {
	type show struct {
		Sold     int
		Receipts sqlstate.Receipts
	}
	must(db.Exec(string(must(os.ReadFile(os.Args[2])))))
	shows := open[show]()
	orders := must(sqlstate.OpenOnce[int](context.Background(), db, shows, func(s *show) *sqlstate.Receipts { return &s.Receipts }))
	call := host("show", shows.Kind(lookupclient.Kind{}))
	for _, key := range os.Args[3:] {
		call(func(ctx context.Context, a *activation) error {
			sold, err := orders.Update(ctx, a, "zoë", key, map[string]int{"seats": 2}, func(s *show) (int, error) {
				s.Sold += 2
				return s.Sold, nil
			})
			fmt.Println(key, sold)
			return err
		})
	}
}
