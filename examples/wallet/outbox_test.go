package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/sqlstate"
)

// earlierWallet is a wallet as berth 0.13.0's version of this program stores it.
type earlierWallet struct {
	Balance, Sent  int64
	Outbox         []transfer
	Received       map[string]int64
	HasMovedPayers bool `json:"received,omitempty"`
}

func storeEarlier(t *testing.T, db *sql.DB, user string, w earlierWallet) {
	text, _ := json.Marshal(w)
	if _, err := db.Exec("INSERT INTO berth_state VALUES ($1, 0, 0, $2)", "wallet/"+user, string(text)); err != nil {
		t.Fatal(err)
	}
}

func TestOutbox_EachTransferArrivesOnce(t *testing.T) {
	db := openDatabase(t)
	first, second := startWalletsOn(t, db)

	// Ann has paid each of them twice. All but new have her first transfer, but she has crashed before she recorded that.
	full := earlierWallet{Balance: 1, Received: map[string]int64{"ann": 2}}
	const otherFieldsBytes, entryBytes = 80, 400 + len(`"":1,`)
	for i := range (sqlstate.ValueBytesMax - otherFieldsBytes) / entryBytes {
		full.Received[fmt.Sprintf("%0400d", i)] = 1
	}
	storeEarlier(t, db, "recent", earlierWallet{Balance: 1, Received: map[string]int64{"ann": 1}})
	storeEarlier(t, db, "full", full)
	storeEarlier(t, db, "moved", earlierWallet{Balance: 1, HasMovedPayers: true})
	if _, err := db.Exec("INSERT INTO wallet_payers VALUES ('moved', 'ann', 3)"); err != nil {
		t.Fatal(err)
	}
	payees := []string{"recent", "full", "moved", "new"}
	var ann earlierWallet
	pay := func(to string, amount int64) {
		ann.Sent++
		ann.Balance -= amount
		ann.Outbox = append(ann.Outbox, transfer{From: "ann", To: to, Number: ann.Sent, Amount: amount})
	}
	for _, amount := range []int64{1, 10} {
		for _, payee := range payees {
			pay(payee, amount)
		}
	}
	for range outboxBatch {
		pay("many", 1)
	}
	storeEarlier(t, db, "ann", ann)

	// This cluster has no alarm for her outbox, so a request loads her wallet.
	if _, err := call(first.URL, "ann", "/payments", `{"to": "full", "amount": 100}`); err != nil {
		t.Fatal(err)
	}
	first.Stop()
	awaitBalance(t, second.URL, "many", outboxBatch)
	awaitEmptyOutbox(t, db, "ann")
	for payee, want := range map[string]int64{"recent": 11, "full": 111, "moved": 11, "new": 11, "many": outboxBatch} {
		if got, err := call(second.URL, payee, "/balance", ""); got.Balance != want || err != nil {
			t.Errorf("%s: got the balance %d, %v; want %d", payee, got.Balance, err, want)
		}
	}

	var column string
	if err := db.QueryRow("SELECT value FROM berth_state WHERE identity = 'wallet/new'").Scan(&column); err != nil {
		t.Fatal(err)
	}
	if json.Unmarshal([]byte(column), new(earlierWallet)) == nil {
		t.Errorf("the earlier version can load %s, and would credit its transfers again", strings.TrimSpace(column))
	}
}

// awaitEmptyOutbox waits until all of a user's transfers have arrived.
func awaitEmptyOutbox(t *testing.T, db *sql.DB, user string) {
	wallets, err := sqlstate.Open[wallet](t.Context(), db)
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		for w, err := range wallets.List(t.Context(), "wallet") {
			if err == nil && w.Key == user && len(w.Value.Outbox)+len(w.Jobs) == 0 {
				return
			}
		}
	}
	t.Fatalf("%s still has transfers", user)
}
