// Accounts is ../accounts.js in Go:
//
//	DATABASE_URL=postgres://... [ROLLED_BACK=1] accounts LISTEN PEER-LISTEN ADMIN-LISTEN
//
// The environment also has the servers and the TLS files.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

const kind = "account"

var isRolledBack = os.Getenv("ROLLED_BACK") != ""

type account struct {
	Log []string `json:"log,omitempty"`
}

type order struct {
	ID      string `json:"id"`
	To      string `json:"to"`
	DelayMs int    `json:"delayMs"`
	WorkMs  int    `json:"workMs"`
	Cancels bool   `json:"cancels"`
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	accounts, err := sqlstate.Open[account](ctx, db)
	if err != nil {
		return err
	}
	accounts.EnableJobs()
	if !isRolledBack {
		lookupclient.HandleJob(accounts, "work", work)
		lookupclient.HandleMessage(accounts, "credit", credit)
	}

	s := &service.Service{Listen: os.Args[1], PeerListen: os.Args[2], AdminListen: os.Args[3]}
	s.Host(kind, accounts.Kind(lookupclient.Kind{IdleTimeout: 2 * time.Second}))
	s.Handle("POST /accounts/{key}", kind, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		var o order
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		changed, err := accounts.Change(r.Context(), a, o.apply)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(changed) // after a failure, the caller counts the order as unacknowledged
	})
	return s.Run(ctx)
}

func (o order) apply(a *account, key *lookupclient.Key) error {
	if o.Cancels {
		a.Log = append(a.Log, "canceled "+o.ID)
		key.Cancel(o.ID)
		return nil
	}
	if err := a.send(key, o.To, o.ID); err != nil || isRolledBack {
		return err
	}
	a.Log = append(a.Log, "scheduled "+o.ID)
	at := time.Now().Add(time.Duration(o.DelayMs) * time.Millisecond)
	return key.Schedule("work", lookupclient.JobOptions{ID: o.ID, At: at, Args: o})
}

func (a *account) send(key *lookupclient.Key, to, id string) error {
	a.Log = append(a.Log, "sent "+id+" "+to)
	return key.Send(placement.Identity{Kind: kind, Key: to}, "credit", id)
}

// work ignores its context on purpose. If the job is canceled meanwhile, the library alone must discard the
// result.
func work(_ context.Context, job *lookupclient.Job[account, order]) (lookupclient.Change[account], error) {
	o := job.Args
	time.Sleep(time.Duration(o.WorkMs) * time.Millisecond)
	return func(a *account, key *lookupclient.Key) error {
		a.Log = append(a.Log, "done "+o.ID+" go")
		return a.send(key, o.To, o.ID+"-result")
	}, nil
}

func credit(a *account, _ *lookupclient.Key, m lookupclient.Message[string]) error {
	a.Log = append(a.Log, "received "+m.Args+" "+m.From.Key)
	return nil
}
