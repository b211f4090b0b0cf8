package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"flag"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// serveOnce is serveBatch with a receipt for each write, and without reads. It makes up the
// idempotency keys, so that all variants get the same requests.
func serveOnce(p process) error {
	type value struct {
		cart
		Receipts sqlstate.Receipts
	}
	ctx := context.Background()
	carts, err := sqlstate.Open[value](ctx, p.db)
	if err != nil {
		return err
	}
	once, err := sqlstate.OpenOnce[int](ctx, p.db, carts, func(v *value) *sqlstate.Receipts { return &v.Receipts })
	if err != nil {
		return err
	}
	s := &service.Service{Listen: p.address}
	s.Client = p.clientConfig()
	s.Host(*kind, carts.Kind(lookupclient.Kind{}))
	s.Handle("POST /{key}", *kind, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		count, err := once.Batch(r.Context(), a, "user", rand.Text(), r.URL.RawQuery, func(v *value) (int, error) {
			v.change(r)
			return v.Count, nil
		})
		respond(w, cart{Count: count}, err)
	})
	return s.Run(ctx)
}

func serveProduction(p process) error {
	s, err := newProductionService(p, lookupclient.Kind{})
	if err != nil {
		return err
	}
	return s.Run(context.Background())
}

const maxInFlight = 1000

var (
	batches     = flag.Bool("batch", false, "a production service calls Batch instead of Update")
	hasNoGroups = flag.Bool("no-groups", false, "a production service has no GroupCommit, like that of the tutorial")
	isReleased  = flag.Bool("released", false, "a production service has the settings that the last release's manual recommends")
)

// newProductionService returns a service that follows the manual of its library.
func newProductionService(p process, limits lookupclient.Kind) (*service.Service, error) {
	carts, err := sqlstate.OpenWith[cart](context.Background(), p.db, sqlstate.Options{GroupCommit: !*hasNoGroups})
	if err != nil {
		return nil, err
	}
	write := carts.Update
	if *batches {
		write = carts.Batch
	}
	if *isReleased {
		limits.IdleTimeout, limits.HandlerTimeout = 10*time.Minute, 30*time.Second
	}
	s := newService(p, limits, carts, write)
	if *isReleased {
		s.MaxInFlight, s.Member.HandOver = maxInFlight, 10*time.Second
		checks, err := sql.Open("pgx", p.database)
		if err != nil {
			return nil, err
		}
		s.HealthCheck = sqlstate.HealthCheck(p.db, checks, sqlstate.Options{})
	}
	return s, nil
}

// serveWithHints is serveProduction for a load balancer that learns the owners.
func serveWithHints(p process) error {
	s, err := newProductionService(p, lookupclient.Kind{MaxQueued: maxInFlight / 2})
	if err != nil {
		return err
	}
	s.OwnerHints, s.MaxInFlight = true, maxInFlight
	return s.Run(context.Background())
}
