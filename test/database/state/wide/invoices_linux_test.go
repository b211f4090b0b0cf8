package wide

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// This file is the service in Go. state_linux_test.go describes its protocol.

type invoice struct {
	Count int                     `json:"count"`
	Lines map[string]*invoiceLine `json:"lines"`
}

type invoiceLine struct {
	Text   string    `json:"text"`
	Cents  int       `json:"cents"`
	Billed time.Time `json:"billed"`
	Tax    *tax      `json:"tax"`
}

type tax struct {
	Percent int    `json:"percent"`
	Class   string `json:"class"`
}

// jobHeader is the line of a row that has its jobs.
type jobHeader struct {
	Jobs []struct {
		Token    string `json:"t"`
		Name     string `json:"name"`
		At       int64  `json:"at"`
		Tries    int    `json:"tries"`
		Error    string `json:"error"`
		FailedAt int64  `json:"failedAt"`
	} `json:"jobs"`
}

type invoiceService struct {
	db       *sql.DB
	client   *lookupclient.Client
	states   map[string]*lookupclient.State[invoice]
	sample   atomic.Pointer[[]byte]
	finished atomic.Int64
}

// serveInvoices takes the address, the database's URL, the address for peers, the server, and the three TLS files.
func serveInvoices(args []string) (err error) {
	ctx := context.Background()
	config := lookupclient.Config{Servers: args[3:4], TLS: lookupclient.TLSFiles{Cert: args[4], Key: args[5], CA: args[6]}}
	v := &invoiceService{states: map[string]*lookupclient.State[invoice]{}}
	if v.db, err = sql.Open("pgx", args[1]); err != nil {
		return err
	}
	v.db.SetMaxOpenConns(16)
	v.db.SetMaxIdleConns(16)
	if v.client, err = lookupclient.Open(config); err != nil {
		return err
	}
	s := &service.Service{Listen: args[0], PeerListen: args[2], Client: config}
	for _, kind := range []string{"plain", "worker", repairedKind, "swept"} {
		state, err := sqlstate.Open[invoice](ctx, v.db)
		if err != nil {
			return err
		}
		if kind != "plain" {
			v.addHandlers(state)
		}
		v.states[kind] = state
		s.Host(kind, state.Kind(lookupclient.Kind{}))
		s.Handle("POST /"+kind+"/{key}", kind, v.serve)
	}
	return s.Run(ctx)
}

func (v *invoiceService) addHandlers(state *lookupclient.State[invoice]) {
	finish := func(value *invoice, _ *lookupclient.Key) error {
		value.Count++
		v.finished.Add(1)
		return nil
	}
	count := func(context.Context, *lookupclient.Job[invoice, struct{}]) (lookupclient.Change[invoice], error) {
		return finish, nil
	}
	lookupclient.HandleJob(state, "count", count)
	lookupclient.HandleJobWith(state, "limited", lookupclient.JobPolicy{Timeout: time.Minute, MaxRunning: 1}, count)
	lookupclient.HandleMessage(state, "count", func(value *invoice, key *lookupclient.Key, _ lookupclient.Message[struct{}]) error {
		return finish(value, key)
	})
}

func (v *invoiceService) serve(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	op := r.URL.Query().Get("op")
	n, err := strconv.Atoi(r.URL.Query().Get("n"))
	result := 0
	if op == "watch" {
		err, n = v.watch(r.Context(), a, n), 0
	}
	for i := 0; i < n && err == nil; i++ {
		result, err = v.run(r, a, op)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = fmt.Fprint(w, result)
}

func (v *invoiceService) run(r *http.Request, a *lookupclient.Activation, op string) (int, error) {
	ctx, state := r.Context(), v.states[a.Identity.Kind]
	var value invoice
	switch op {
	case "set":
		sample, err := io.ReadAll(r.Body)
		v.sample.Store(&sample)
		if err := errors.Join(err, json.Unmarshal(sample, &value)); err != nil {
			return 0, err
		}
		return 0, state.Set(ctx, a, value)
	case "get":
		return 0, errorOf(state.Get(a))
	case "update":
		value, err := state.Update(ctx, a, func(value *invoice) error { value.Count++; return nil })
		return value.Count, err
	case "parse":
		return 0, json.Unmarshal(*v.sample.Load(), &value)
	case "write":
		return 0, v.write(ctx, *v.sample.Load())
	case "rewrite":
		parseErr := json.Unmarshal(*v.sample.Load(), &value)
		text, printErr := json.Marshal(&value)
		return 0, errors.Join(parseErr, printErr, v.write(ctx, text))
	case "select":
		return selectRows[invoice](ctx, v.db, `SELECT value FROM berth_state WHERE identity LIKE 'swept/%'`)
	case "headers":
		return selectRows[jobHeader](ctx, v.db, `SELECT substr(split_part(value, chr(10), 1), 2) FROM berth_state WHERE identity LIKE 'repaired/%'`)
	case "list":
		return v.list(ctx)
	case "sweep":
		return v.states["swept"].Sweep(ctx, v.client, "swept")
	case "schedule", "limited", "later", "cancel", "send":
		return 0, errorOf(state.Change(ctx, a, func(value *invoice, key *lookupclient.Key) error {
			value.Count++
			return useKey(key, op)
		}))
	case "finished":
		return int(v.finished.Load()), nil
	}
	return 0, fmt.Errorf("unknown operation %q", op)
}

func useKey(key *lookupclient.Key, op string) error {
	switch op {
	case "schedule":
		return key.Schedule("count", lookupclient.JobOptions{})
	case "limited":
		return key.Schedule("limited", lookupclient.JobOptions{})
	case "later":
		return errorOf(key.ScheduleWithToken("count", lookupclient.JobOptions{ID: "due", At: time.Now().Add(24 * time.Hour)}))
	case "cancel":
		key.Cancel("due")
		return nil
	}
	return key.Send(placement.Identity{Kind: "worker", Key: "inbox"}, "count", struct{}{})
}

func (v *invoiceService) write(ctx context.Context, text []byte) error {
	return errorOf(v.db.ExecContext(ctx, `UPDATE samples SET value = $1 WHERE id = 1`, string(text)))
}

func (v *invoiceService) watch(ctx context.Context, a *lookupclient.Activation, count int) error {
	for value, err := range v.states[a.Identity.Kind].Watch(ctx, a) {
		if err != nil || value.Count >= count {
			return err
		}
	}
	return nil
}

func (v *invoiceService) list(ctx context.Context) (n int, _ error) {
	for _, err := range v.states["swept"].List(ctx, "swept") {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// selectRows parses each row of a query as a T.
func selectRows[T any](ctx context.Context, db *sql.DB, query string) (n int, _ error) {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return 0, err
	}
	defer func() { _ = rows.Close() }()
	for ; rows.Next(); n++ {
		var text []byte
		if err := rows.Scan(&text); err != nil {
			return n, err
		}
		if err := json.Unmarshal(text, new(T)); err != nil {
			return n, err
		}
	}
	return n, rows.Err()
}
