package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// A wallet must remember each payer for ever, because a transfer can wait in an outbox for any time.
// Its value has a limit, so the entries of wallet.Received move to a table.

const (
	// firstMoveBytes is the size of the whole wallet at its first move. That is as late as possible,
	// because the versions of this program without the table can no longer load the wallet afterwards.
	firstMoveBytes = sqlstate.ValueBytesMax - 8<<10
	laterMoveBytes = 4 << 10 // the size of Received
	payersTimeout  = 10 * time.Second
)

const (
	createPayers = `CREATE TABLE IF NOT EXISTS wallet_payers (payee TEXT, payer TEXT, number BIGINT NOT NULL, PRIMARY KEY (payee, payer))`
	selectPayer  = `SELECT coalesce(max(number), 0) FROM wallet_payers WHERE payee = $1 AND payer = $2`
	// A number only grows, so a late statement of an earlier owner does no harm. SQLite needs the first WHERE.
	upsertPayers = `INSERT INTO wallet_payers SELECT $1, key, CAST(CAST(value AS TEXT) AS BIGINT) FROM json_each($2) WHERE true
		ON CONFLICT (payee, payer) DO UPDATE SET number = excluded.number WHERE wallet_payers.number < excluded.number`
)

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

// lastReceived returns the number of the last transfer from a payer, or zero.
func (b *bank) lastReceived(a *lookupclient.Activation, w *wallet, payer string) (int64, error) {
	number, isRecent := w.Received[payer]
	if isRecent || !w.HasMovedPayers {
		return number, nil
	}
	ctx, cancel := context.WithTimeout(a.Context(), payersTimeout)
	defer cancel()
	err := b.db.QueryRowContext(ctx, selectPayer, a.Identity.Key, payer).Scan(&number)
	return number, err
}

// makeRoom moves w.Received to the table if it is large. Call it at the start of an Update: only
// stored entries may move, because the write can still fail.
func (b *bank) makeRoom(a *lookupclient.Activation, w *wallet) error {
	entries, err := json.Marshal(w.Received)
	if err != nil || len(entries) < laterMoveBytes {
		return err
	}
	if !w.HasMovedPayers {
		whole, err := json.Marshal(w)
		if err != nil || len(whole) < firstMoveBytes {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(a.Context(), payersTimeout)
	defer cancel()
	if _, err := b.db.ExecContext(ctx, upsertPayers, a.Identity.Key, string(entries)); err != nil {
		return err
	}
	w.Received = nil
	w.HasMovedPayers = true
	return nil
}
