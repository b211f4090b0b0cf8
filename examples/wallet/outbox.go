package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient"
)

// This file completes the transfers that the wallet of berth 0.13.0 has stored. A new service needs none of it.
//
// That version kept each transfer in the payer's outbox until the payee had it, and the payee kept the number
// of each payer's last transfer. So a transfer in an outbox may already be credited. It becomes a message
// that has its number, and the payee checks that. The payee need not record it, because the message arrives once,
// and that version cannot load a wallet that has received a message.

const (
	// outboxBatch keeps the messages of a long outbox below a key's limit.
	outboxBatch = 256
	// receivedBytesMax is the size from which Received moves to a table, so that it leaves room in the value.
	receivedBytesMax = 4 << 10
	payersTimeout    = 10 * time.Second
)

// outboxFields are the fields of a wallet that only that version has added to.
type outboxFields struct {
	Outbox   []transfer       `json:",omitempty"` // debited, and perhaps not yet credited
	Received map[string]int64 `json:",omitempty"` // the number of the last transfer from each payer

	// HasMovedPayers indicates that the table wallet_payers has more entries of Received. A version
	// without that table would credit their transfers again. It takes this JSON name for Received, and
	// so fails to load the wallet.
	HasMovedPayers bool `json:"received,omitempty"`
}

type transfer struct {
	From, To       string
	Number, Amount int64
}

const (
	createPayers = `CREATE TABLE IF NOT EXISTS wallet_payers (payee TEXT, payer TEXT, number BIGINT NOT NULL, PRIMARY KEY (payee, payer))`
	selectPayer  = `SELECT coalesce(max(number), 0) FROM wallet_payers WHERE payee = $1 AND payer = $2`
	// A number only grows, so a late statement of an earlier owner does no harm. SQLite needs the first WHERE.
	upsertPayers = `INSERT INTO wallet_payers SELECT $1, key, CAST(CAST(value AS TEXT) AS BIGINT) FROM json_each($2) WHERE true
		ON CONFLICT (payee, payer) DO UPDATE SET number = excluded.number WHERE wallet_payers.number < excluded.number`
)

// sendOutbox is the alarm callback. That version has set an alarm for each outbox.
func (b *bank) sendOutbox(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	w, err := b.wallets.Get(a)
	if err != nil || len(w.Outbox) == 0 {
		return time.Time{}, err
	}
	w, err = b.wallets.Change(ctx, a, func(w *wallet, key *lookupclient.Key) error {
		n := min(len(w.Outbox), outboxBatch)
		for _, t := range w.Outbox[:n] {
			if err := key.Send(walletOf(t.To), "credit", credit{Amount: t.Amount, OutboxNumber: t.Number}); err != nil {
				return err
			}
		}
		w.Outbox = w.Outbox[n:]
		return nil
	})
	if len(w.Outbox) == 0 {
		return time.Time{}, err
	}
	return time.Now().Add(time.Second), nil
}

// wasCredited reports whether a message is for a transfer of an outbox that the payee already has.
func (b *bank) wasCredited(w *wallet, payee string, m lookupclient.Message[credit]) (bool, error) {
	if m.Args.OutboxNumber == 0 {
		return false, nil
	}
	last, isRecent := w.Received[m.From.Key]
	if !isRecent && w.HasMovedPayers {
		ctx, cancel := context.WithTimeout(context.Background(), payersTimeout)
		defer cancel()
		if err := b.db.QueryRowContext(ctx, selectPayer, payee, m.From.Key).Scan(&last); err != nil {
			return false, err
		}
	}
	return m.Args.OutboxNumber <= last, nil
}

// makeRoom moves w.Received to the table if it is large. It may have filled the whole value.
func (b *bank) makeRoom(w *wallet, payee string) error {
	entries, err := json.Marshal(w.Received)
	if err != nil || len(entries) < receivedBytesMax {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), payersTimeout)
	defer cancel()
	if _, err := b.db.ExecContext(ctx, upsertPayers, payee, string(entries)); err != nil {
		return err
	}
	w.Received = nil
	w.HasMovedPayers = true
	return nil
}

// ensurePayers creates the table. If another process has just done so, both statements may fail for a moment.
func ensurePayers(ctx context.Context, db *sql.DB) (err error) {
	for range 20 {
		_, createErr := db.ExecContext(ctx, createPayers)
		selectErr := db.QueryRowContext(ctx, selectPayer, "", "").Scan(new(int64))
		if selectErr == nil {
			return nil
		}
		err = errors.Join(createErr, selectErr)
		time.Sleep(50 * time.Millisecond)
	}
	return err
}
