package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/sqlstate"
)

const bodyBytesMax = 8 << 10

// balance is the body of a successful response.
type balance struct {
	Balance int64 `json:"balance"`
	Sent    int64 `json:"sent"` // the number of payments
}

func (b *bank) serveBalance(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
	v, err := b.wallets.Get(a)
	respond(w, v.outcome(), err)
}

func (b *bank) servePayment(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	var p payment
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, bodyBytesMax)).Decode(&p)
	if err != nil || walletOf(p.To).Validate() != nil || p.Amount < 1 || p.Amount > amountMax {
		message := fmt.Sprintf(`the body must be JSON with a key in "to", and an "amount" from 1 to %d`, amountMax)
		http.Error(w, message, http.StatusBadRequest)
		return
	}
	result, err := b.pay(r, a, p)
	respond(w, result, err)
}

func respond(w http.ResponseWriter, result outcome, err error) {
	switch {
	case errors.Is(err, sqlstate.ErrKeyReused):
		http.Error(w, "the Idempotency-Key belongs to another payment", http.StatusUnprocessableEntity)
	case errors.Is(err, sqlstate.ErrEmptyKey):
		http.Error(w, "a payment needs the header Idempotency-Key", http.StatusBadRequest)
	case err != nil:
		log.Print(err)
		http.Error(w, "the change may not have been saved", httproute.Status(err))
	case result.Refusal != "":
		http.Error(w, result.Refusal, http.StatusConflict)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(result.balance) // fails only if the client has left
	}
}
