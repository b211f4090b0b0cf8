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

// A cart keeps its items from one activation to the next.
func Example() {
	ctx := context.Background()
	db := openDatabase() // in a service, sql.Open with your driver
	defer db.Close()
	carts, err := sqlstate.Open[[]string](ctx, db)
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
		Name: "shop-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	for _, item := range []string{"apple", "pear"} {
		add := func(ctx context.Context, a *lookupclient.Activation) error {
			defer a.Stop() // so that the next request loads the cart again
			items, err := carts.Update(ctx, a, func(items *[]string) error {
				*items = append(*items, item)
				return nil
			})
			fmt.Println(items)
			return err
		}
		id := placement.Identity{Kind: "cart", Key: "42"}
		err := client.Reach(ctx, id, func(ctx context.Context, p lookupclient.Placement) error {
			return member.Do(ctx, id, p.Epoch, add)
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// [apple]
	// [apple pear]
}
