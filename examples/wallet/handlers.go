package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

const bodyBytesMax = 8 << 10

// balance is the body of a successful response.
type balance struct {
	Balance int64 `json:"balance"`
	Sent    int64 `json:"sent"` // the number of payments
}

func (b *bank) serveBalance(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
	v, err := b.wallets.Get(a)
	respond(w, v, err)
}

// withTransfer returns a handler that passes the request's body to step.
func withTransfer(step func(context.Context, *lookupclient.Activation, transfer) (wallet, error)) httproute.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		var t transfer
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, bodyBytesMax)).Decode(&t)
		payee := placement.Identity{Kind: "wallet", Key: t.To}
		if err != nil || payee.Validate() != nil || t.Amount < 1 || t.Amount > amountMax {
			http.Error(w, fmt.Sprintf(`the body must be JSON with a key in "to", and an "amount" from 1 to %d`, amountMax), http.StatusBadRequest)
			return
		}
		v, err := step(r.Context(), a, t)
		respond(w, v, err)
	}
}

func respond(w http.ResponseWriter, v wallet, err error) {
	switch {
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(balance{v.Balance, v.Sent}) // fails only if the client has left
	case errors.Is(err, errNoFunds), errors.Is(err, errOwnWallet):
		http.Error(w, err.Error(), http.StatusConflict)
	default:
		log.Print(err)
		http.Error(w, "the change may not have been saved", httproute.Status(err))
	}
}
