//go:build linux

package once

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

var listen = flag.String("listen", "", "serve accounts at this address, instead of running the tests")

func TestMain(m *testing.M) {
	flag.Parse()
	if *listen == "" {
		m.Run()
	} else if err := serve(context.Background(), flag.Arg(0), flag.Arg(1), flag.Arg(2)); err != nil {
		log.Fatal(err)
	}
}

type account struct {
	Paid     map[string]int // by user
	Receipts sqlstate.Receipts
}

// fault is what happens around one write.
type fault struct {
	Action     string // kill, freeze, time out or reject
	AfterWrite bool
	Mark       string // the path of a directory that the first strike creates, so that there is no second
}

func (f *fault) strike(write func() error) error {
	if os.Mkdir(f.Mark, 0o700) != nil {
		return write()
	}
	var err error
	if f.AfterWrite {
		err = write()
	}
	log.Print(f.Mark)
	switch f.Action {
	case "kill":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	case "freeze":
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case "time out":
		return errors.New("no response")
	case "reject":
		return lookupclient.ErrNotWritten
	}
	if !f.AfterWrite {
		err = write()
	}
	return err
}

// faultyStore lets the next fault strike a write.
type faultyStore struct {
	lookupclient.Store[account]
	next *atomic.Pointer[fault]
}

func (s faultyStore) Write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v account) (stored account, err error) {
	f := s.next.Swap(nil)
	if f == nil {
		return s.Store.Write(ctx, id, epoch, v)
	}
	err = f.strike(func() (err error) {
		stored, err = s.Store.Write(ctx, id, epoch, v)
		return err
	})
	return stored, err
}

func serve(ctx context.Context, database, server, runDir string) error {
	db, err := sql.Open("pgx", database)
	if err != nil {
		return err
	}
	accounts, err := sqlstate.OpenWith[account](ctx, db, sqlstate.Options{GroupCommit: true})
	if err != nil {
		return err
	}
	var next atomic.Pointer[fault]
	accounts.Store = faultyStore{accounts.Store, &next}
	payments, err := sqlstate.OpenOnce[int](ctx, db, accounts, func(v *account) *sqlstate.Receipts { return &v.Receipts })
	if err != nil {
		return err
	}

	s := &service.Service{Listen: *listen}
	s.Client.Servers = []string{server}
	s.Member.RunDir = runDir
	s.Host("account", accounts.Kind(lookupclient.Kind{}))
	s.Handle("POST /{key}/fault", "account", func(_ http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		next.Store(&fault{Action: r.FormValue("action"), AfterWrite: r.FormValue("after") == "true", Mark: r.FormValue("mark")})
	})
	s.Handle("POST /{key}/pay", "account", func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		apply := payments.Batch
		if rand.N(8) == 0 {
			apply = payments.Update
		}
		user := r.FormValue("user")
		paid, err := apply(r.Context(), a, user, r.FormValue("number"), "pay", func(v *account) (int, error) {
			if v.Paid == nil {
				v.Paid = map[string]int{}
			}
			v.Paid[user]++
			return v.Paid[user], nil
		})
		if err != nil {
			http.Error(w, err.Error(), httproute.Status(err))
			return
		}
		_ = json.NewEncoder(w).Encode(paid) // fails only if the caller has left
	})
	return s.Run(ctx)
}
