// Command state is a user's program with stored state. The checks build it with each version of berth.
//
//	state rows                                      see rows.go
//	state wallet LISTEN PEER_LISTEN                 see wallet.go
//	state ledger LISTEN PEER_LISTEN SHUTDOWN_DELAY  see ledger.go
package main

import (
	"context"
	"database/sql"
	"log"
	"os"

	_ "modernc.org/sqlite"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

type (
	activation = lookupclient.Activation
	handler    = func(context.Context, *activation) error
)

var (
	commands = map[string]func(){"rows": printRows, "wallet": serveWallet, "ledger": serveLedgers}
	db       = must(sql.Open("sqlite", "state.db?_pragma=synchronous(off)"))
)

func main() { commands[os.Args[1]]() }

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func open[T any]() *lookupclient.State[T] { return must(sqlstate.Open[T](context.Background(), db)) }

// host joins with a kind, and returns a function that runs a handler of its key "7".
func host(name string, kind lookupclient.Kind) (call func(handler)) {
	ctx := context.Background()
	client := must(lookupclient.Open(lookupclient.Config{Servers: []string{os.Getenv("BERTH_SERVER")}}))
	config := lookupclient.MemberConfig{Name: placement.MemberID(name), Address: "127.0.0.1:1", Kinds: map[string]lookupclient.Kind{name: kind}}
	member := must(client.Join(ctx, config))
	return func(h handler) {
		must(0, client.Reach(ctx, placement.Identity{Kind: name, Key: "7"}, func(ctx context.Context, p lookupclient.Placement) error {
			return member.Do(ctx, p.Identity, p.Epoch, h)
		}))
	}
}
