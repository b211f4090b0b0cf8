package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"strings"
	"time"

	_ "github.com/lib/pq"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// This file is the ledger service in Go. ../../ledger_test.go describes it.

const ledgerKind = "go"

var isFaulty = os.Getenv("LEDGER") == "faulty"

type ledger struct {
	Lines   []string `json:"lines"`
	Attempt int      `json:"attempt"`
}

type order struct {
	Line string `json:"line"`
	To   string `json:"to"`
	At   int64  `json:"at"`
}

// apply is the change for an order.
func (o order) apply(l *ledger, key *lookupclient.Key) error {
	l.Lines = append(l.Lines, o.Line)
	if o.To == "" {
		return nil
	}
	return key.Send(placement.Identity{Kind: ledgerKind, Key: o.To}, "append", o.Line)
}

func checkLine(line string) error {
	if isFaulty && strings.HasPrefix(line, "hard") {
		return errors.New("the line is too hard")
	}
	return nil
}

func runOrder(_ context.Context, job *lookupclient.Job[ledger, order]) (lookupclient.Change[ledger], error) {
	if isFaulty && job.Args.Line == "hard, endless job" && job.Attempt > 1 {
		time.Sleep(time.Hour)
	}
	return func(l *ledger, key *lookupclient.Key) error {
		l.Attempt = max(l.Attempt, job.Attempt)
		return job.Args.apply(l, key)
	}, checkLine(job.Args.Line)
}

func receiveLine(l *ledger, _ *lookupclient.Key, m lookupclient.Message[string]) error {
	l.Lines = append(l.Lines, m.Args)
	return checkLine(m.Args)
}

func serveLedgers() {
	options := sqlstate.Options{Schema: 2}
	if isFaulty {
		options.Schema = 1
	}
	postgres := must(sql.Open("postgres", "sslmode=disable"))
	ledgers := must(sqlstate.OpenWith[ledger](context.Background(), postgres, options))
	lookupclient.HandleJob(ledgers, "order", runOrder)
	lookupclient.HandleMessage(ledgers, "append", receiveLine)

	s := &service.Service{Listen: os.Args[2], PeerListen: os.Args[3]}
	s.ShutdownDelay = must(time.ParseDuration(os.Args[4]))
	s.Host(ledgerKind, ledgers.Kind(lookupclient.Kind{}))
	s.Handle("POST /ledgers/{key}", ledgerKind, func(w http.ResponseWriter, r *http.Request, a *activation) {
		var o order
		must(0, json.NewDecoder(r.Body).Decode(&o))
		value, err := ledgers.Change(r.Context(), a, func(l *ledger, key *lookupclient.Key) error {
			if o.At == 0 {
				return o.apply(l, key)
			}
			return key.Schedule("order", lookupclient.JobOptions{ID: o.Line, At: time.UnixMilli(o.At), Args: o})
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(value) // the client reports an incomplete response
	})
	must(0, s.Run(context.Background()))
}
