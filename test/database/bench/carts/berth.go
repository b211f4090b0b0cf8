package main

import (
	"context"
	"net/http"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
)

func serveUpdate(p process) error {
	carts, err := sqlstate.Open[cart](context.Background(), p.db)
	if err != nil {
		return err
	}
	return newCartService(p, lookupclient.Kind{}, carts, carts.Update).Run(context.Background())
}

func serveBatch(p process) error {
	carts, err := sqlstate.Open[cart](context.Background(), p.db)
	if err != nil {
		return err
	}
	return newCartService(p, lookupclient.Kind{}, carts, carts.Batch).Run(context.Background())
}

// serveWithHints is serveUpdate for a load balancer that learns the owners.
func serveWithHints(p process) error {
	const maxInFlight = 1000
	carts, err := sqlstate.Open[cart](context.Background(), p.db)
	if err != nil {
		return err
	}
	s := newCartService(p, lookupclient.Kind{MaxQueued: maxInFlight / 2}, carts, carts.Update)
	s.OwnerHints, s.MaxInFlight = true, maxInFlight
	return s.Run(context.Background())
}

// newService returns a service without a kind.
func (p process) newService() *service.Service {
	s := &service.Service{Listen: p.address, PeerListen: *peer, AdminListen: *admin, ShutdownDelay: *delay}
	s.Client = lookupclient.Config{Servers: p.servers, TLS: lookupclient.TLSFiles{Cert: *tlsCert, Key: *tlsKey, CA: *tlsCA}}
	return s
}

// writeFunc is the method Update or Batch.
type writeFunc func(context.Context, *lookupclient.Activation, func(*cart) error) (cart, error)

func newCartService(p process, limits lookupclient.Kind, carts *lookupclient.State[cart], write writeFunc) *service.Service {
	s := p.newService()
	s.Member.RunDir, s.Member.Linger = *runDir, *linger
	s.Host(*kind, carts.Kind(limits))
	s.Handle("POST /{key}", *kind, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		c, err := write(r.Context(), a, func(c *cart) error { c.change(r); return nil })
		respond(w, c, err)
	})
	s.Handle("GET /{key}", *kind, func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		c, err := carts.Get(a)
		respond(w, c, err)
	})
	return s
}
