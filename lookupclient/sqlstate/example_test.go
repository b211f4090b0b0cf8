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

// A wishlist keeps its items from one activation to the next.
func Example() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", "wishlists.db") // import a driver, such as modernc.org/sqlite
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	wishlists, err := sqlstate.Open[[]string](ctx, db)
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
		Name: "wishlists-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"wishlist": wishlists.Kind(lookupclient.Kind{})},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)

	for _, item := range []string{"apple", "pear"} {
		add := func(ctx context.Context, a *lookupclient.Activation) error {
			defer a.Stop() // so that the next request loads the wishlist again
			items, err := wishlists.Update(ctx, a, func(items *[]string) error {
				*items = append(*items, item)
				return nil
			})
			fmt.Println(items)
			return err
		}
		id := placement.Identity{Kind: "wishlist", Key: "42"}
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
