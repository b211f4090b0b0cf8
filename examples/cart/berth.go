package main

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// kind is not "cart", because the demo members of berth dev host that kind.
const kind = "shopping-cart"

// join makes this process a member, and returns a router for the requests to its carts.
func (s *shop) join(ctx context.Context, client *lookupclient.Client, address string) (*httproute.Router, error) {
	s.carts = &lookupclient.State[cart]{Claim: s.claim, Write: s.write}
	hosting := s.carts.Kind(lookupclient.Kind{IdleTimeout: 10 * time.Minute, Activate: openFeed, Alarm: s.expire})
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(s.name), Address: address,
		Kinds: map[string]lookupclient.Kind{kind: hosting},
	})
	if err != nil {
		return nil, err
	}
	return &httproute.Router{Client: client, Member: member}, nil
}

// handler returns a handler that serves each request on the owner of its cart.
func (s *shop) handler(router *httproute.Router) http.Handler {
	carts := router.Handler(httproute.PathValue(kind, "key"), s.serve)
	mux := http.NewServeMux()
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
		mux.Handle(method+" /carts/{key...}", carts)
	}
	mux.Handle("GET /events/{key...}", router.SubscriberHandler(httproute.PathValue(kind, "key"), s.events))
	return mux
}

// claim claims the cart and loads it in one transaction. No earlier owner can write afterwards.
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

// shutdown stops the process gracefully. It leaves first, because the server must keep forwarding
// requests while the carts move.
func shutdown(ctx context.Context, router *httproute.Router, server *http.Server) error {
	return errors.Join(router.Member.Leave(ctx), router.Shutdown(ctx), server.Shutdown(ctx))
}
