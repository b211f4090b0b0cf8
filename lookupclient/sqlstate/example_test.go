package sqlstate_test

import (
	"context"
	"fmt"
	"log"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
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

	cluster, err := lookuptest.Open(lookuptest.Config{Servers: 1})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	member := cluster.Join(lookupclient.MemberConfig{
		Name:  "shop-1",
		Kinds: map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})},
	})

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
		err := cluster.Client().Reach(ctx, id, func(ctx context.Context, p lookupclient.Placement) error {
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
