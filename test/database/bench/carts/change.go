package main

import (
	"context"
	"encoding/json/v2"
	"net/http"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// serveChange has the handlers of the guides: a write calls Change, and a read responds with the whole cart as JSON.
// With readsFirst, a write also calls Get, as for a check.
func serveChange(p process, readsFirst bool) error {
	carts, err := sqlstate.Open[cart](context.Background(), p.db)
	if err != nil {
		return err
	}
	s := p.newService()
	s.Host(*kind, carts.Kind(lookupclient.Kind{}))
	s.Handle("POST /{key}", *kind, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		if readsFirst {
			if c, err := carts.Get(a); err != nil {
				respond(w, c, err)
				return
			}
		}
		c, err := carts.Change(r.Context(), a, func(c *cart, _ *lookupclient.Key) error { c.change(r); return nil })
		respond(w, c, err)
	})
	s.Handle("GET /{key}", *kind, func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		c, err := carts.Get(a)
		if err != nil {
			respond(w, c, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.MarshalWrite(w, c) // fails only if the client has left
	})
	return s.Run(context.Background())
}
