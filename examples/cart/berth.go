package main

import (
	"context"
	"database/sql"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// kind is not "cart", because the demo members of berth dev host that kind.
const kind = "shopping-cart"

// register makes a process host carts, and serve each request on the owner of its cart.
func (s *shop) register(process *service.Service) {
	s.carts = &lookupclient.State[cart]{Claim: s.claim, Write: s.write}
	// The default IdleTimeout would spare a cart, because its feed is only in memory.
	process.Host(kind, s.carts.Kind(lookupclient.Kind{IdleTimeout: 10 * time.Minute, Activate: openFeed, Alarm: s.expire}))
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
		process.Handle(method+" /carts/{key...}", kind, s.serve)
	}
	process.Handler = func(mux *http.ServeMux) http.Handler {
		router := process.Router()
		mux.Handle("GET /events/{key...}", router.SubscriberHandler(httproute.PathValue(kind, "key"), s.events))
		return mux
	}
}

// claim claims the cart and loads it in one transaction. No earlier owner can write afterwards.
// A cart is in two tables of this service. For a single JSON value, package sqlstate needs no SQL.
func (s *shop) claim(ctx context.Context, id placement.Identity, epoch placement.Epoch) (c cart, err error) {
	err = fence.ClaimSQL(ctx, s.db, id.String(), epoch, func(tx *sql.Tx) (err error) {
		c, err = selectCart(ctx, tx, id.Key)
		return err
	})
	return c, err
}

// write stores the cart, unless a later owner has claimed the cart.
func (s *shop) write(ctx context.Context, id placement.Identity, epoch placement.Epoch, c cart) error {
	return fence.WriteSQL(ctx, s.db, id.String(), epoch, func(tx *sql.Tx) error {
		return updateCart(ctx, tx, id.Key, c)
	})
}
