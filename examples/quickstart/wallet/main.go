// Command wallet moves money between identities, and loses none in a crash. It authenticates no
// caller. Start it like the counter beside it. See docs/calls.md.
//
//	curl -d '{"from":"bank","to":"a","number":1,"amount":100}' localhost:8080/credit/a
//	curl -d '{"to":"b","amount":30}' localhost:8080/pay/a
//	curl localhost:8080/wallets/b
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	_ "modernc.org/sqlite"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

const (
	amountMax    = 1_000_000
	bodyBytesMax = 8 << 10
)

type bank struct {
	service *service.Service
	wallets *lookupclient.State[wallet]
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	db, err := sql.Open("sqlite", "wallets.db")
	if err != nil {
		return err
	}
	defer db.Close()
	s := &service.Service{Listen: os.Getenv("LISTEN")}
	b := &bank{service: s}
	if b.wallets, err = sqlstate.Open[wallet](ctx, db); err != nil {
		return err
	}
	s.Host("wallet", b.wallets.Kind(lookupclient.Kind{IdleTimeout: 10 * time.Minute, Alarm: b.deliver}))
	s.Handle("POST /pay/{key...}", "wallet", withTransfer(b.pay))
	s.Handle("POST /credit/{key...}", "wallet", withTransfer(b.credit))
	s.Handle("GET /wallets/{key...}", "wallet", func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		v, err := b.wallets.Get(a)
		respond(w, v, err)
	})
	return s.Run(ctx)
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
		_ = json.NewEncoder(w).Encode(v) // fails only if the client has left
	case errors.Is(err, errNoFunds), errors.Is(err, errOwnWallet):
		http.Error(w, err.Error(), http.StatusConflict)
	default:
		log.Print(err)
		http.Error(w, "the change may not have been saved", httproute.Status(err))
	}
}
