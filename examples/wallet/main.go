// Command wallet moves money between identities, and loses none in a crash or a rollout. It is a
// complete service: it has PostgreSQL, authentication, messages, mutual TLS, probes and metrics.
// README.md lists its variables and routes, and docs/deploy.md describes how to deploy it.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"net/http"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	url, secret := os.Getenv("DATABASE_URL"), os.Getenv("WALLET_SECRET")
	if url == "" || secret == "" {
		return errors.New("set DATABASE_URL and WALLET_SECRET")
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		return err
	}
	defer db.Close()

	s, err := newService(ctx, db, secret)
	if err != nil {
		return err
	}
	return s.Run(ctx) // it takes its addresses, the servers and the TLS files from BERTH_ variables
}

// newService returns the service, which a test can run too.
func newService(ctx context.Context, db *sql.DB, secret string) (*service.Service, error) {
	wallets, err := sqlstate.Open[wallet](ctx, db)
	if err != nil {
		return nil, err
	}
	b, err := openBank(ctx, db, wallets)
	if err != nil {
		return nil, err
	}
	s := &service.Service{}
	s.Host("wallet", wallets.Kind(lookupclient.Kind{}))
	s.Handle("GET /wallets/{key}/balance", "wallet", b.serveBalance)
	s.Handle("POST /wallets/{key}/payments", "wallet", b.servePayment)
	s.Handler = func(routes *http.ServeMux) http.Handler { return authenticate(secret, routes) }
	return s, nil
}
