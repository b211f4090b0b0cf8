package sqlstate_test

import (
	"context"
	"fmt"
	"log"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/examplecluster"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// A repeated order gets its first ticket again.
func ExampleOnce() {
	type show struct {
		Sold     int
		Receipts sqlstate.Receipts
	}
	ctx := context.Background()
	db := openDatabase() // in a service, sql.Open with your driver
	defer db.Close()
	shows, err := sqlstate.Open[show](ctx, db)
	if err != nil {
		log.Fatal(err)
	}
	orders, err := sqlstate.OpenOnce[int](ctx, db, shows, func(s *show) *sqlstate.Receipts { return &s.Receipts })
	if err != nil {
		log.Fatal(err)
	}

	servers, stop := examplecluster.Start()
	defer stop()
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "office-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"show": shows.Kind(lookupclient.Kind{})},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	for _, key := range []string{"order-a", "order-b", "order-a"} {
		buy := func(ctx context.Context, a *lookupclient.Activation) error {
			ticket, err := orders.Update(ctx, a, "ann", key, "buy", func(s *show) (int, error) {
				s.Sold++
				return s.Sold, nil
			})
			fmt.Println(key, "has ticket", ticket)
			return err
		}
		id := placement.Identity{Kind: "show", Key: "42"}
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
