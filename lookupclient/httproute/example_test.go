package httproute_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// A member serves profiles over HTTP, and a caller reaches a profile without knowing its owner.
func Example() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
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
		Name:    "profiles-1",
		Address: server.Listener.Addr().String(),
		Kinds:   map[string]lookupclient.Kind{"profile": {}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)

	// The handler runs on the profile's owner. Any other member would forward the request there.
	router := &httproute.Router{Client: client, Member: member}
	mux.Handle("/profiles/{key}", router.Handler(httproute.PathValue("profile", "key"),
		func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
			fmt.Fprintln(w, "profiles-1 serves", a.Identity)
		}))

	// A caller needs only a client. Do places the profile, and fills in its owner's address.
	caller := &httproute.Router{Client: client}
	req, err := http.NewRequestWithContext(ctx, "GET", "/profiles/42", nil)
	if err != nil {
		log.Fatal(err)
	}
	resp, err := caller.Do(placement.Identity{Kind: "profile", Key: "42"}, req)
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(os.Stdout, resp.Body); err != nil {
		log.Fatal(err)
	}
	// Output: profiles-1 serves profile/42
}
