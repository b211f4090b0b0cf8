package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

func openWallets() *lookupclient.State[int] {
	return must(sqlstate.OpenWith[int](context.Background(), db, sqlstate.Options{Table: "wallets", Schema: 2}))
}

// serveWallet behaves like the README's counter. But each request calls a peer route of the wallet
// with the same key, whose value has a schema number and its own table.
func serveWallet() {
	wallets := openWallets()
	s := &service.Service{Listen: os.Args[2], PeerListen: os.Args[3]}
	s.Host("counter", lookupclient.Kind{})
	s.Host("wallet", wallets.Kind(lookupclient.Kind{}))
	s.Handle("POST /counters/{key}", "counter", func(w http.ResponseWriter, r *http.Request, a *activation) {
		call := must(http.NewRequestWithContext(r.Context(), "POST", "/credit/"+a.Identity.Key, nil))
		response := must(s.Router().Do(placement.Identity{Kind: "wallet", Key: a.Identity.Key}, call))
		defer response.Body.Close()
		must(io.Copy(w, response.Body))
	})
	s.HandlePeer("POST /credit/{key}", "wallet", func(w http.ResponseWriter, r *http.Request, a *activation) {
		fmt.Fprint(w, must(wallets.Update(r.Context(), a, func(n *int) error { *n++; return nil })))
	})
	must(0, s.Run(context.Background()))
}
