package main

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

const (
	amountMax = 1_000_000
	// overdraftMax is how far below zero a balance may fall. Every wallet starts at zero.
	overdraftMax = 1_000_000
	// sendTimeout limits how long an unreachable payee holds the payer's turn.
	sendTimeout = 2 * time.Second
)

type bank struct {
	service  *service.Service
	db       *sql.DB
	wallets  *lookupclient.State[wallet]
	payments *sqlstate.Once[wallet, outcome]
}

func openBank(ctx context.Context, s *service.Service, db *sql.DB, wallets *lookupclient.State[wallet]) (*bank, error) {
	payments, err := sqlstate.OpenOnce[outcome](ctx, db, wallets, func(w *wallet) *sqlstate.Receipts { return &w.Receipts })
	if err != nil {
		return nil, err
	}
	return &bank{service: s, db: db, wallets: wallets, payments: payments}, ensurePayers(ctx, db)
}

type wallet struct {
	Balance  int64
	Sent     int64            // the number of the last transfer from this wallet
	Outbox   []transfer       // debited, and perhaps not yet credited
	Received map[string]int64 // the number of the last transfer from each payer

	Receipts sqlstate.Receipts `json:",omitempty"`

	// HasMovedPayers indicates that the table of payers.go has more entries of Received. A version
	// without that table would credit their transfers again. It takes this JSON name for Received, and
	// so fails to load the wallet. sqlstate.Options.Schema would keep it from loading all the others too.
	HasMovedPayers bool `json:"received,omitempty"`
}

type transfer struct {
	From, To       string
	Number, Amount int64
}

// outcome is the result of a request. A refusal is no error, so that each repetition gets it too.
type outcome struct {
	balance
	Refusal string `json:"refusal,omitempty"`
}

func (w *wallet) outcome() outcome { return outcome{balance: balance{w.Balance, w.Sent}} }

// pay makes a payment, unless an earlier request with the same Idempotency-Key has made it.
func (b *bank) pay(r *http.Request, a *lookupclient.Activation, t transfer) (outcome, error) {
	ctx := r.Context()
	if _, hasKey := r.Header["Idempotency-Key"]; !hasKey {
		return b.payWithoutKey(ctx, a, t)
	}
	user, _, _ := r.BasicAuth()
	key := r.Header.Get("Idempotency-Key")
	return b.payments.Update(ctx, a, user, key, []any{"pay", t.To, t.Amount}, func(w *wallet) (outcome, error) {
		return b.debit(ctx, a, w, t)
	})
}

// errRefused ends a change that has nothing to write.
var errRefused = errors.New("the payment is refused")

func (b *bank) payWithoutKey(ctx context.Context, a *lookupclient.Activation, t transfer) (result outcome, err error) {
	_, err = b.wallets.Update(ctx, a, func(w *wallet) (err error) {
		if result, err = b.debit(ctx, a, w, t); result.Refusal != "" {
			return errRefused
		}
		return err
	})
	if errors.Is(err, errRefused) {
		return result, nil
	}
	return result, err
}

// debit takes the amount from the payer, and stores the transfer in the same write.
func (b *bank) debit(ctx context.Context, a *lookupclient.Activation, w *wallet, t transfer) (outcome, error) {
	if err := b.makeRoom(a, w); err != nil {
		return outcome{}, err
	}
	if t.To == a.Identity.Key {
		return outcome{Refusal: "a wallet cannot pay itself"}, nil
	}
	if w.Balance-t.Amount < -overdraftMax {
		return outcome{Refusal: "the balance is too low"}, nil
	}
	w.Balance -= t.Amount
	w.Sent++
	w.Outbox = append(w.Outbox, transfer{From: a.Identity.Key, To: t.To, Number: w.Sent, Amount: t.Amount})
	return w.outcome(), a.WakeBy(ctx, time.Now())
}

// deliver is the alarm callback. It sends the transfers in order.
func (b *bank) deliver(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	w, err := b.wallets.Get(a)
	for err == nil && len(w.Outbox) > 0 {
		if err = b.send(ctx, w.Outbox[0]); err == nil {
			w, err = b.wallets.Update(ctx, a, func(w *wallet) error { w.Outbox = w.Outbox[1:]; return nil })
		}
	}
	return time.Time{}, err
}

// credit adds a transfer to the payee's balance, unless it has done so before.
func (b *bank) credit(r *http.Request, a *lookupclient.Activation, t transfer) (outcome, error) {
	w, err := b.wallets.Update(r.Context(), a, func(w *wallet) error {
		if err := b.makeRoom(a, w); err != nil {
			return err
		}
		if w.Received == nil {
			w.Received = map[string]int64{}
		}
		last, err := b.lastReceived(a, w, t.From)
		if err == nil && t.Number > last {
			w.Received[t.From] = t.Number
			w.Balance += t.Amount
		}
		return err
	})
	return w.outcome(), err
}

// send runs credit on the payee's owner.
func (b *bank) send(ctx context.Context, t transfer) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	body, err := json.Marshal(t)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, "POST", "/credit/"+httproute.EscapeKey(t.To), bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := b.service.Router().Do(placement.Identity{Kind: "wallet", Key: t.To}, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("credit %q: %s", t.To, resp.Status)
	}
	return nil
}
