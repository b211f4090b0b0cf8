package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// printRows writes the rows that test/stored expects, and prints the rows of each table as JSON.
func printRows() {
	writeCart()
	writeDeleted()
	writeWallet()
	writeOrders()

	tables := map[string][]map[string]any{}
	for _, table := range selectRows("SELECT name FROM sqlite_master WHERE type = 'table'") {
		name := table["name"].(string)
		tables[name] = selectRows("SELECT * FROM " + name)
	}
	must(0, json.NewEncoder(os.Stdout).Encode(tables))
}

func selectRows(query string) (all []map[string]any) {
	rows := must(db.Query(query))
	columns := must(rows.Columns())
	for rows.Next() {
		values := make([]any, len(columns))
		for i := range values {
			values[i] = new(any)
		}
		must(0, rows.Scan(values...))
		row := map[string]any{}
		for i, column := range columns {
			row[column] = *values[i].(*any)
		}
		all = append(all, row)
	}
	must(0, rows.Err())
	return all
}

func writeCart() {
	carts := open[[]string]()
	call := host("cart", carts.Kind(lookupclient.Kind{}))
	call(func(ctx context.Context, a *activation) error { return carts.Set(ctx, a, []string{"thé🍵", "<b>"}) })
}

func writeDeleted() {
	carts := open[[]string]()
	call := host("deleted", carts.Kind(lookupclient.Kind{}))
	call(func(ctx context.Context, a *activation) error { return carts.Set(ctx, a, []string{"tea"}) })
	call(carts.Delete)
}

// writeWallet writes a value with a schema number.
func writeWallet() {
	wallets := openWallets()
	call := host("wallet", wallets.Kind(lookupclient.Kind{}))
	call(func(ctx context.Context, a *activation) error { return wallets.Set(ctx, a, 42) })
}

type bookedShow struct {
	Sold     int
	Receipts sqlstate.Receipts
}

func openOrders() (*lookupclient.State[bookedShow], *sqlstate.Once[bookedShow, int]) {
	shows := open[bookedShow]()
	receipts := func(s *bookedShow) *sqlstate.Receipts { return &s.Receipts }
	return shows, must(sqlstate.OpenOnce[int](context.Background(), db, shows, receipts))
}

// writeOrders orders two seats with each of 20 keys. That leaves receipts both in the value and in
// their table.
func writeOrders() {
	shows, orders := openOrders()
	call := host("show", shows.Kind(lookupclient.Kind{}))
	for key := range 20 {
		call(func(ctx context.Context, a *activation) error {
			_, err := orders.Update(ctx, a, "zoë", fmt.Sprint(key), map[string]int{"seats": 2}, func(s *bookedShow) (int, error) {
				s.Sold += 2
				return s.Sold, nil
			})
			return err
		})
	}
}
