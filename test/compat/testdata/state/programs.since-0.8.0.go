package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

func init() {
	commands["0.8.0"] = func() {
		runPrograms(map[string]func(string) any{"once": once})
	}
}

// once repeats requests whose receipts are in the table and in the value. Its result has both stored
// forms, so each version can continue the other's receipts.
func once(kind string) any {
	shows, orders := openOrders()
	call := host(kind, shows.Kind(lookupclient.Kind{}))
	order := func(key, seats int) (sold int, err error) {
		call(func(ctx context.Context, a *activation) error {
			sold, err = orders.Batch(ctx, a, "zoë", fmt.Sprint(key), seats, func(s *bookedShow) (int, error) {
				s.Sold += seats
				return s.Sold, nil
			})
			return nil
		})
		return sold, err
	}
	const keys = 20
	var results []int
	for i := range 2 * keys {
		results = append(results, must(order(i%keys, 2)))
	}
	_, err := order(0, 3)

	const query = "SELECT group_concat(id || request || result) FROM (SELECT * FROM berth_receipts ORDER BY id)"
	var moved string
	must(0, db.QueryRow(query).Scan(&moved))
	return []any{results, errors.Is(err, sqlstate.ErrKeyReused), reload(call, shows), moved}
}
