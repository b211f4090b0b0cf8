package main

import (
	"context"
	"fmt"
	"os"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

func init() { commands["receipts"] = repeatOrders }

type bookedShow struct {
	Sold     int
	Receipts sqlstate.Receipts
}

func openOrders() (*lookupclient.State[bookedShow], *sqlstate.Once[bookedShow, int]) {
	shows := open[bookedShow]()
	receipts := func(s *bookedShow) *sqlstate.Receipts { return &s.Receipts }
	return shows, must(sqlstate.OpenOnce[int](context.Background(), db, shows, receipts))
}

// repeatOrders loads a file of SQL. It then orders two seats for each key, and prints the result.
func repeatOrders() {
	must(db.Exec(string(must(os.ReadFile(os.Args[2])))))
	shows, orders := openOrders()
	call := host("show", shows.Kind(lookupclient.Kind{}))
	for _, key := range os.Args[3:] {
		call(func(ctx context.Context, a *activation) error {
			sold, err := orders.Update(ctx, a, "zoë", key, map[string]int{"seats": 2}, func(s *bookedShow) (int, error) {
				s.Sold += 2
				return s.Sold, nil
			})
			fmt.Println(key, sold)
			return err
		})
	}
}
