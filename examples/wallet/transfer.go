package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

const (
	amountMax = 1_000_000
	// overdraftMax is how far below zero a balance may fall. Every wallet starts at zero.
	overdraftMax = 1_000_000
	// sendTimeout limits how long an unreachable payee holds the payer's turn.
	sendTimeout = 2 * time.Second
)

var (
	errNoFunds   = errors.New("the balance is too low")
	errOwnWallet = errors.New("a wallet cannot pay itself")
)

type bank struct {
	service *service.Service
	wallets *lookupclient.State[wallet]
}

type wallet struct {
	Balance  int64
	Sent     int64            // the number of the last transfer from this wallet
	Outbox   []transfer       // debited, and perhaps not yet credited
	Received map[string]int64 // the number of the last transfer from each payer
}

type transfer struct {
	From, To       string
	Number, Amount int64
}

// pay debits the payer, and stores the transfer in the same write.
func (b *bank) pay(ctx context.Context, a *lookupclient.Activation, t transfer) (wallet, error) {
	if t.To == a.Identity.Key {
		return wallet{}, errOwnWallet
	}
	return b.wallets.Update(ctx, a, func(w *wallet) error {
		if w.Balance-t.Amount < -overdraftMax {
			return errNoFunds
		}
		w.Balance -= t.Amount
		w.Sent++
		w.Outbox = append(w.Outbox, transfer{From: a.Identity.Key, To: t.To, Number: w.Sent, Amount: t.Amount})
		return a.WakeBy(ctx, time.Now())
	})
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
func (b *bank) credit(ctx context.Context, a *lookupclient.Activation, t transfer) (wallet, error) {
	return b.wallets.Update(ctx, a, func(w *wallet) error {
		if w.Received == nil {
			w.Received = map[string]int64{}
		}
		if t.Number > w.Received[t.From] {
			w.Received[t.From] = t.Number
			w.Balance += t.Amount
		}
		return nil
	})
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
