package main

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/berth/berth/lookupclient/sqlstate"
)

// earlierWallet is a wallet of release 0.7.0.
type earlierWallet struct {
	Balance, Sent int64
	Outbox        []transfer
	Received      map[string]int64
}

func TestPayers_FullWallet(t *testing.T) {
	db := openDatabase(t)
	first, _ := startWalletsOn(t, db)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store := func(user string, w earlierWallet) {
		text, _ := json.Marshal(w)
		must(db.Exec("INSERT INTO berth_state VALUES ($1, 0, 0, $2)", "wallet/"+user, string(text)))
	}
	loadAsEarlier := func(user string) (w earlierWallet, _ error) {
		var text []byte
		must(nil, db.QueryRow("SELECT value FROM berth_state WHERE identity = $1", "wallet/"+user).Scan(&text))
		err := json.Unmarshal(text, &w)
		return w, err
	}
	payer := func(i int) string { return fmt.Sprintf("%0400d", i) }
	shop := earlierWallet{Received: map[string]int64{}}
	const otherFieldsBytes = 50
	payersMax := (sqlstate.ValueBytesMax - otherFieldsBytes) / len(payer(0)+`"":1,`)
	for i := range payersMax {
		shop.Received[payer(i)] = 1
		if i == payersMax*98/100 {
			store("almost-full", shop)
		}
	}
	must(call(first.URL, "ann", "/payments", `{"to": "almost-full", "amount": 1}`))
	awaitBalance(t, first.URL, "almost-full", 1)
	must(loadAsEarlier("almost-full"))

	store("shop", shop)
	// The shop has this transfer, but the payer has crashed before it could record that.
	store(payer(0), earlierWallet{Sent: 1, Outbox: []transfer{{From: payer(0), To: "shop", Number: 1, Amount: 1000}}})

	const payers = 15 // enough for a second move; all but the first are new
	for i := range payers {
		user := payer(-i)
		must(call(first.URL, user, "/payments", `{"to": "shop", "amount": 1}`, "key"))
		awaitBalance(t, first.URL, "shop", int64(i+1))
		must(loadAsEarlier(user))
	}
	if got, err := call(first.URL, "shop", "/payments", `{"to": "bob", "amount": 1}`); got.Balance != payers-1 || err != nil {
		t.Errorf("got the balance %d, %v; want %d", got.Balance, err, payers-1)
	}
	var number int64
	must(nil, db.QueryRow(selectPayer, "shop", payer(0)).Scan(&number))
	if number != 2 {
		t.Errorf("after the second move: got the number %d, want 2", number)
	}
	if _, err := loadAsEarlier("shop"); err == nil {
		t.Error("release 0.7.0 loads a wallet whose payers have moved, and would credit them again")
	}
}
