package sqlstate_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// A repeated order gets its first ticket again.
func ExampleOnce() {
	type concert struct {
		Sold     int
		Receipts sqlstate.Receipts
	}
	ctx := context.Background()
	db, err := sql.Open("sqlite", "concerts.db") // import a driver, such as modernc.org/sqlite
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	concerts, err := sqlstate.Open[concert](ctx, db)
	if err != nil {
		log.Fatal(err)
	}
	orders, err := sqlstate.OpenOnce[int](ctx, db, concerts, func(s *concert) *sqlstate.Receipts { return &s.Receipts })
	if err != nil {
		log.Fatal(err)
	}

	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "office-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"concert": concerts.Kind(lookupclient.Kind{})},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)

	for _, key := range []string{"order-a", "order-b", "order-a"} {
		buy := func(ctx context.Context, a *lookupclient.Activation) error {
			ticket, err := orders.Update(ctx, a, "ann", key, "buy", func(s *concert) (int, error) {
				s.Sold++
				return s.Sold, nil
			})
			fmt.Println(key, "has ticket", ticket)
			return err
		}
		id := placement.Identity{Kind: "concert", Key: "42"}
		err := client.Reach(ctx, id, func(ctx context.Context, p lookupclient.Placement) error {
			return member.Do(ctx, id, p.Epoch, buy)
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// order-a has ticket 1
	// order-b has ticket 2
	// order-a has ticket 1
}
