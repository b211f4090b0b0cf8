package httproute_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/internal/examplecluster"
	"github.com/berth/berth/placement"
)

// A member serves carts over HTTP, and a caller reaches a cart without knowing its owner.
func Example() {
	servers, stop := examplecluster.Start()
	defer stop()
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers, Cache: 100_000})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	// The member registers the address of its HTTP server.
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name:    "shop-1",
		Address: server.Listener.Addr().String(),
		Kinds:   map[string]lookupclient.Kind{"cart": {}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	// The handler runs on the cart's owner. Any other member would forward the request there.
	router := &httproute.Router{Client: client, Member: member}
	mux.Handle("/carts/{key}", router.Handler(httproute.PathValue("cart", "key"),
		func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
			fmt.Fprintln(w, "shop-1 serves", a.Identity)
		}))

	// A caller needs only a client. Do places the cart, and fills in its owner's address.
	caller := &httproute.Router{Client: client}
	req, err := http.NewRequestWithContext(ctx, "GET", "/carts/42", nil)
	if err != nil {
		log.Fatal(err)
	}
	resp, err := caller.Do(placement.Identity{Kind: "cart", Key: "42"}, req)
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(os.Stdout, resp.Body); err != nil {
		log.Fatal(err)
	}
	// Output: shop-1 serves cart/42
}
