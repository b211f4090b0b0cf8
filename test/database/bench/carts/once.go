package main

import (
	"context"
	"crypto/rand"
	"net/http"

	"github.com/berth/berth/lookupclient"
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
	s := p.newService()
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
