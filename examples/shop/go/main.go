// Command shop is the running example of the manual. ../README.md lists its routes and variables.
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
	"github.com/berth/berth/placement"
)

// Shop is what the handlers share.
type Shop struct {
	service   *service.Service
	carts     *lookupclient.State[Cart]
	additions *sqlstate.Once[Cart, Line]
	orders    *lookupclient.State[Order]
	products  *lookupclient.State[Product]
	provider  Provider
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	url, secret, provider := os.Getenv("DATABASE_URL"), os.Getenv("SHOP_SECRET"), os.Getenv("PROVIDER_URL")
	if url == "" || secret == "" || provider == "" {
		return errors.New("set DATABASE_URL, SHOP_SECRET and PROVIDER_URL")
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		return err
	}
	defer db.Close()

	s, err := newService(ctx, db, httpProvider{url: provider}, secret)
	if err != nil {
		return err
	}
	s.Member.Name = placement.MemberID(os.Getenv("NAME"))
	s.Listen = os.Getenv("LISTEN")
	return s.Run(ctx)
}

// newService returns the service without its addresses, so that a test can run it too.
func newService(ctx context.Context, db *sql.DB, provider Provider, secret string) (*service.Service, error) {
	s := &service.Service{}
	shop := &Shop{service: s, provider: provider}
	err := errors.Join(shop.openCarts(ctx, db), shop.openOrders(ctx, db), shop.openProducts(ctx, db))
	if err != nil {
		return nil, err
	}

	s.Host("cart", shop.carts.Kind(lookupclient.Kind{}))
	s.Handle("GET /carts/{key}", "cart", shop.showCart)
	s.Handle("POST /carts/{key}/items", "cart", shop.addItem)
	s.Handle("GET /carts/{key}/total", "cart", shop.showTotal)

	s.Host("order", shop.orders.Kind(lookupclient.Kind{}))
	s.Handle("GET /orders/{key}", "order", shop.showOrder)
	s.Handle("PUT /orders/{key}", "order", shop.placeOrder)
	s.Handle("POST /orders/{key}/payment", "order", shop.startPayment)
	s.Handle("GET /orders/{key}/events", "order", shop.streamOrder)

	s.Host("product", shop.products.Kind(lookupclient.Kind{}))
	s.Handle("GET /products/{key}", "product", shop.showProduct)
	s.Handle("PUT /products/{key}", "product", shop.setProduct)

	s.Handler = func(routes *http.ServeMux) http.Handler { return authenticate(secret, routes) }
	return s, nil
}
