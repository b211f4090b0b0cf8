package main

import (
	"context"
	"database/sql"
	"net/http"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

const (
	amountMax = 1_000_000
	// overdraftMax is how far below zero a balance may fall. Every wallet starts at zero.
	overdraftMax = 1_000_000
)

type bank struct {
	wallets  *lookupclient.State[wallet]
	payments *sqlstate.Once[wallet, outcome]
}

func openBank(ctx context.Context, db *sql.DB, wallets *lookupclient.State[wallet]) (*bank, error) {
	payments, err := sqlstate.OpenOnce[outcome](ctx, db, wallets, func(w *wallet) *sqlstate.Receipts { return &w.Receipts })
	if err != nil {
		return nil, err
	}
	b := &bank{wallets: wallets, payments: payments}
	lookupclient.HandleMessage(wallets, "credit", b.credit)
	return b, nil
}

type wallet struct {
	Balance  int64
	Sent     int64             // the number of payments
	Receipts sqlstate.Receipts `json:",omitempty"`
}

func walletOf(user string) placement.Identity { return placement.Identity{Kind: "wallet", Key: user} }

// payment is the body of a request.
type payment struct {
	To     string
	Amount int64
}

// credit is the message to the payee.
type credit struct {
	Amount int64
}

// outcome is the result of a request. A refusal is no error, so that each repetition gets it too.
type outcome struct {
	balance
	Refusal string `json:"refusal,omitempty"`
}

func (w *wallet) outcome() outcome { return outcome{balance: balance{w.Balance, w.Sent}} }

// pay makes a payment, unless an earlier request with the same Idempotency-Key has made it.
func (b *bank) pay(r *http.Request, a *lookupclient.Activation, p payment) (outcome, error) {
	user, _, _ := r.BasicAuth()
	idempotencyKey := r.Header.Get("Idempotency-Key")
	request := []any{"pay", p.To, p.Amount}
	return b.payments.Change(r.Context(), a, user, idempotencyKey, request, func(w *wallet, key *lookupclient.Key) (outcome, error) {
		return b.debit(w, key, p)
	})
}

// debit takes the amount from the payer, and stores the message to the payee in the same write.
func (b *bank) debit(w *wallet, key *lookupclient.Key, p payment) (outcome, error) {
	if p.To == key.Identity().Key {
		return outcome{Refusal: "a wallet cannot pay itself"}, nil
	}
	if w.Balance-p.Amount < -overdraftMax {
		return outcome{Refusal: "the balance is too low"}, nil
	}
	w.Balance -= p.Amount
	w.Sent++
	return w.outcome(), key.Send(walletOf(p.To), "credit", credit{Amount: p.Amount})
}

// credit adds a payment to the payee's balance. berth stores that exactly once for each message.
func (b *bank) credit(w *wallet, _ *lookupclient.Key, m lookupclient.Message[credit]) error {
	w.Balance += m.Args.Amount
	return nil
}
