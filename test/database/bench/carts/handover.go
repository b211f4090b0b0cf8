package main

import (
	"context"
	"log"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
)

// serveFromMemory counts in memory, and stores a count only when its activation stops.
func serveFromMemory(p process) error {
	p.db.SetMaxOpenConns(16)
	s := p.newService()
	s.Member.HandOver = 10 * time.Second // a kind with a Deactivate has none by default
	s.Host(*kind, lookupclient.Kind{
		Serial: true,
		Activate: func(ctx context.Context, a *lookupclient.Activation) error {
			c := &cart{}
			a.Value = c
			const load = "SELECT coalesce(max(count), 0) FROM counts WHERE identity = $1"
			return p.db.QueryRowContext(ctx, load, a.Identity.String()).Scan(&c.Count)
		},
		Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
			if !d.MaySave {
				return
			}
			const save = "INSERT INTO counts VALUES ($1, $2) ON CONFLICT (identity) DO UPDATE SET count = excluded.count"
			if _, err := p.db.ExecContext(d.Context(), save, a.Identity.String(), a.Value.(*cart).Count); err != nil {
				log.Print(err)
			}
		},
	})
	s.Handle("POST /{key}", *kind, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		c := a.Value.(*cart)
		c.change(r)
		respond(w, *c, nil)
	})
	return s.Run(context.Background())
}
