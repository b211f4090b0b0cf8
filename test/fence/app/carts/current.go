package main

import (
	"context"
	"database/sql"
	"time"

	"github.com/berth/berth/lookupclient/sqlstate"
)

// This file has the variants that 0.7.0 cannot build.

func init() {
	variants["production"] = serveProduction
}

// serveProduction has the settings that docs/service.md recommends.
func serveProduction(p process) error {
	carts, err := sqlstate.OpenWith[cart](context.Background(), p.db, sqlstate.Options{GroupCommit: true})
	if err != nil {
		return err
	}
	checks, err := sql.Open("pgx", p.database)
	if err != nil {
		return err
	}
	checks.SetMaxOpenConns(1)
	checks.SetConnMaxLifetime(5 * time.Second)

	s := newService(p, carts, carts.Update)
	s.MaxInFlight = 1000
	s.HealthCheck = func(ctx context.Context) error {
		_, err := checks.ExecContext(ctx, "UPDATE berth_state SET epoch = epoch WHERE false")
		return err
	}
	return s.Run(context.Background())
}
