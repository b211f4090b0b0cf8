// Counters is ../counters.js in Go:
//
//	counters LISTEN PEER-LISTEN ADMIN-LISTEN URL
//
// The environment has the servers and the TLS files. The program also builds against the last release.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

const (
	kind        = "counter"
	connections = 16
	waitingJobs = 1000
)

type counter struct {
	Count int `json:"count"`
	Done  int `json:"done"`
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	db, err := sql.Open("pgx", os.Args[4])
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	counters, err := sqlstate.Open[counter](ctx, db)
	if err != nil {
		return err
	}
	lookupclient.HandleJob(counters, "finish", runJob)
	lookupclient.HandleMessage(counters, "finish", func(c *counter, key *lookupclient.Key, _ lookupclient.Message[string]) error {
		return finish(c, key)
	})

	s := &service.Service{Listen: os.Args[1], PeerListen: os.Args[2], AdminListen: os.Args[3]}
	s.Host(kind, counters.Kind(lookupclient.Kind{}))
	s.Handle("POST /counters/{key}", kind, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		_, err := counters.Change(r.Context(), a, func(c *counter, key *lookupclient.Key) error {
			c.Count++
			return addWork(key, r.URL.Query())
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, time.Now().UnixMicro())
	})
	return s.Run(ctx)
}

func addWork(key *lookupclient.Key, query url.Values) error {
	switch query.Get("work") {
	case "job":
		return key.Schedule("finish", lookupclient.JobOptions{Args: query.Get("sample")})
	case "message":
		return key.Send(placement.Identity{Kind: kind, Key: query.Get("to")}, "finish", "")
	case "fan-out":
		n, err := strconv.Atoi(query.Get("n"))
		if err != nil {
			return err
		}
		for i := range n {
			if err := key.Send(placement.Identity{Kind: kind, Key: query.Get("to") + strconv.Itoa(i)}, "finish", ""); err != nil {
				return err
			}
		}
	case "waiting":
		for i := range waitingJobs {
			options := lookupclient.JobOptions{ID: strconv.Itoa(i), At: time.Now().Add(24 * time.Hour), Args: ""}
			if err := key.Schedule("finish", options); err != nil {
				return err
			}
		}
	}
	return nil
}

func runJob(_ context.Context, job *lookupclient.Job[counter, string]) (lookupclient.Change[counter], error) {
	if job.Args != "" {
		fmt.Println("started", job.Args, time.Now().UnixMicro())
	}
	return finish, nil
}

func finish(c *counter, _ *lookupclient.Key) error {
	c.Done++
	return nil
}
