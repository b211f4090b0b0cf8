package lookupclient_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

// A process hosts baskets, and a request is routed to the owner of one.
func Example() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	// A new owner claims a basket as it loads it, so no earlier owner can write afterwards.
	store := fence.NewStore[[]string](1000) // in production, SQL or Redis through package fence
	baskets := &lookupclient.State[[]string]{
		Claim: func(_ context.Context, id placement.Identity, epoch placement.Epoch) ([]string, error) {
			return store.Claim(id.Key, epoch)
		},
		Write: func(_ context.Context, id placement.Identity, epoch placement.Epoch, items []string) error {
			return store.Write(id.Key, epoch, items)
		},
	}
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "baskets-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"basket": baskets.Kind(lookupclient.Kind{})},
	})
	if err != nil {
		log.Fatal(err)
	}

	// The owner runs one handler at a time for each basket, and a move waits for it.
	addApples := func(ctx context.Context, a *lookupclient.Activation) error {
		items, err := baskets.Get(a)
		if err != nil {
			return err
		}
		return baskets.Set(ctx, a, append(items, "apples"))
	}

	// Any process can call a basket's owner. Reach places the basket if it has none.
	id := placement.Identity{Kind: "basket", Key: "42"}
	err = client.Reach(ctx, id, func(ctx context.Context, p lookupclient.Placement) error {
		return member.Do(ctx, id, p.Epoch, addApples) // over a network, use httproute or grpcroute
	})
	if err != nil {
		log.Fatal(err)
	}

	found, err := client.Lookup(ctx, id) // linearizable, on any server
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(found.Member, "at", found.Address, "owns", id)
	fmt.Println(store.Claim(id.Key, found.Epoch))

	if err := member.Leave(ctx); err != nil { // releases its baskets without waiting for the lease
		log.Fatal(err)
	}
	_, err = client.Lookup(ctx, id)
	fmt.Println("free again:", errors.Is(err, lookupclient.ErrNotPlaced))
	// Output:
	// baskets-1 at 10.0.0.7:8080 owns basket/42
	// [apples] <nil>
	// free again: true
}

// A process joins the cluster to host orders, and leaves when it shuts down.
func ExampleClient_Join() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "orders-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"order": {
			Activate: func(_ context.Context, a *lookupclient.Activation) error {
				fmt.Println("claim and load", a.Identity) // with a.Epoch: see package fence
				return nil
			},
			Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
				if d.MaySave {
					fmt.Println("save", a.Identity)
				}
			},
		}},
	})
	if err != nil {
		log.Fatal(err)
	}
	err = client.Reach(ctx, placement.Identity{Kind: "order", Key: "42"}, func(ctx context.Context, p lookupclient.Placement) error {
		return member.Do(ctx, p.Identity, p.Epoch, func(context.Context, *lookupclient.Activation) error { return nil })
	})
	fmt.Println(errors.Join(err, member.Leave(ctx)))
	// Output:
	// claim and load order/42
	// save order/42
	// <nil>
}

// An owner serves a request only under the epoch that the caller got from the cluster.
func ExampleMember_Do() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "invoices-1", Address: "10.0.0.7:8080", Kinds: map[string]lookupclient.Kind{"invoice": {Serial: true}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)
	p, err := client.Resolve(ctx, placement.Identity{Kind: "invoice", Key: "42"})
	if err != nil {
		log.Fatal(err)
	}

	for _, epoch := range []placement.Epoch{p.Epoch, p.Epoch - 1} {
		err := member.Do(ctx, p.Identity, epoch, func(_ context.Context, a *lookupclient.Activation) error {
			fmt.Println("serving", a.Identity) // write with a.Epoch before you respond
			return nil
		})
		if errors.Is(err, lookupclient.ErrGone) {
			fmt.Println("not handled: the caller must look up the owner again")
		}
	}
	// Output:
	// serving invoice/42
	// not handled: the caller must look up the owner again
}

// Five buyers compete for three seats. Those that wait for the show at the same time share a write.
func ExampleState_Batch() {
	type Show struct{ Seats, Sold int }
	errSoldOut := errors.New("sold out")
	store := fence.NewStore[Show](1000) // in production, sqlstate.Open returns the State
	shows := &lookupclient.State[Show]{
		Claim: func(_ context.Context, id placement.Identity, epoch placement.Epoch) (Show, error) {
			show, err := store.Claim(id.Key, epoch)
			show.Seats = 3
			return show, err
		},
		Write: func(_ context.Context, id placement.Identity, epoch placement.Epoch, show Show) error {
			return store.Write(id.Key, epoch, show)
		},
	}
	buy := func(ctx context.Context, a *lookupclient.Activation) error {
		show, err := shows.Batch(ctx, a, func(s *Show) error {
			if s.Sold >= s.Seats { // decide here, not before the call
				return errSoldOut
			}
			s.Sold++
			return nil
		})
		if err != nil {
			fmt.Println(err)
			return err
		}
		fmt.Println("seat", show.Sold) // handlers continue in the order of their changes
		return nil
	}

	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "tickets-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"show": shows.Kind(lookupclient.Kind{})},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)
	p, err := client.Resolve(ctx, placement.Identity{Kind: "show", Key: "42"})
	if err != nil {
		log.Fatal(err)
	}
	var buyers sync.WaitGroup
	for range 5 {
		buyers.Go(func() {
			if err := member.Do(ctx, p.Identity, p.Epoch, buy); err != nil && !errors.Is(err, errSoldOut) {
				log.Fatal(err)
			}
		})
	}
	buyers.Wait()
	// Output:
	// seat 1
	// seat 2
	// seat 3
	// sold out
	// sold out
}

// Background work checks the lease right before it writes to a resource, and sends its epoch with
// the write. Requests run in [lookupclient.Member.Do] instead.
func ExampleActivation_Check() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	write := func(epoch placement.Epoch, what string) { fmt.Println("writes with an epoch:", epoch > 0, what) }
	wrote := make(chan struct{})
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "shipments-1", Address: "10.0.0.7:8080",
		Kinds: map[string]lookupclient.Kind{"shipment": {Run: func(a *lookupclient.Activation) {
			if a.Check() == nil { // the process may have been paused
				write(a.Epoch, "three apples") // the resource rejects epochs smaller than one it has seen
			}
			close(wrote)
			<-a.Context().Done()
		}}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)
	if _, _, err := client.Place(ctx, placement.Identity{Kind: "shipment", Key: "42"}); err != nil {
		log.Fatal(err)
	}
	<-wrote
	// Output:
	// writes with an epoch: true three apples
}

// Only one process at a time writes the report. The resource rejects tokens that are smaller than
// one it has seen.
func ExampleSession_Acquire() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	session, err := client.OpenSession(ctx, lookupclient.SessionConfig{Holder: "ci-7"})
	if err != nil {
		log.Fatal(err)
	}
	lock, err := session.Acquire(ctx, "nightly", lookupclient.LockOptions{}) // waits in FIFO order
	if err != nil {
		log.Fatal(err)
	}
	newest := lock.Token // the highest token that the resource has seen
	work := func(ctx context.Context, token placement.Epoch) bool { return ctx.Err() == nil && token >= newest }
	fmt.Println("done:", work(lock.Context(), lock.Token))

	if err := lock.Release(ctx); err != nil {
		log.Fatal(err)
	}
	again, err := session.TryAcquire(ctx, "nightly", lookupclient.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("larger:", again.Token > newest)
	if err := session.Close(ctx); err != nil { // releases all its locks
		log.Fatal(err)
	}
	fmt.Println("held:", again.Check() == nil)
	// Output:
	// done: true
	// larger: true
	// held: false
}

// A program tracks all owners by reading a snapshot and then following the events.
func ExampleClient_Watch() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	member, err := client.Join(ctx, lookupclient.MemberConfig{Name: "games-1", Address: "10.0.0.7:8080", Kinds: map[string]lookupclient.Kind{"game": {}}})
	if err != nil {
		log.Fatal(err)
	}
	if _, _, err := client.Place(ctx, placement.Identity{Kind: "game", Key: "1"}); err != nil {
		log.Fatal(err)
	}

	var position lookupclient.Position // save it to resume, even in another process
	for u, err := range client.Watch(ctx, lookupclient.WatchConfig{Kind: "game", Snapshot: true, Types: []apiv1.Event_Type{apiv1.Event_SETTLED, apiv1.Event_REMOVED}}) {
		if err != nil {
			log.Fatal(err)
		}
		if u.Reset != 0 {
			fmt.Println("forget what you know:", u.Reset)
		}
		for _, r := range u.Records {
			fmt.Println("there is", r.Placement.GetKey(), "on", r.Placement.GetMember())
		}
		for _, e := range u.Events {
			fmt.Println(e.Type, e.Key, "on", e.Member)
		}
		if u.Partial {
			continue // more of the snapshot follows
		}
		if len(u.Events) > 0 {
			break
		}
		position = u.Position
		go func() { _, _, _ = client.Place(ctx, placement.Identity{Kind: "game", Key: "2"}) }()
	}
	fmt.Println("from here on:", position.Index > 0)
	_ = member.Leave(ctx)
	// Output:
	// forget what you know: BEGIN
	// there is 1 on games-1
	// SETTLED 2 on games-1
	// from here on: true
}

// A program that calls owners frequently caches them. A cached placement is only a hint; the owner
// rejects a wrong epoch.
func ExampleClient_Forget() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers, Cache: 1_000_000})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: "accounts-1", Address: "10.0.0.7:8080", Kinds: map[string]lookupclient.Kind{"account": {}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)
	account := placement.Identity{Kind: "account", Key: "42"}
	if _, _, err := client.Place(ctx, account); err != nil {
		log.Fatal(err)
	}

	ask := func(address string, epoch placement.Epoch) error { return errors.New("connection refused") }
	p, err := client.Lookup(ctx, account) // from the cache, if present
	if err != nil {
		log.Fatal(err)
	}
	if err := ask(p.Address, p.Epoch); err != nil {
		client.Forget(account, p.Epoch)
		p, err = client.Lookup(ctx, account) // from a server
		if err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(p.Member, "cached:", p.Cached)
	// Output: accounts-1 cached: false
}

// Hooks feed any metrics library.
func ExampleHooks() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	var activations, failed, retries atomic.Int64
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers, Hooks: lookupclient.Hooks{
		Place: func(_ lookupclient.Placement, created bool, _ error, _ time.Duration) {
			if created {
				activations.Add(1)
			}
		},
		// p.Cached and p.Level give the source; took suits a histogram
		Lookup: func(p lookupclient.Placement, err error, took time.Duration) {
			if err != nil {
				failed.Add(1)
			}
		},
		Retry: func(why apiv1.Reason) { retries.Add(1) },
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	member, err := client.Join(ctx, lookupclient.MemberConfig{Name: "players-1", Address: "10.0.0.7:8080", Kinds: map[string]lookupclient.Kind{"player": {}}})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)

	_, _ = client.PlaceAll(ctx, []placement.Identity{{Kind: "player", Key: "1"}, {Kind: "player", Key: "2"}})
	_, _ = client.Lookup(ctx, placement.Identity{Kind: "player", Key: "1"})
	_, _ = client.Lookup(ctx, placement.Identity{Kind: "player", Key: "3"})
	fmt.Println("activations:", activations.Load(), "lookups that failed:", failed.Load())
	// Output: activations: 2 lookups that failed: 1
}

// A message is delivered to the owner of a user. The first attempt fails, for example because the
// owner has died or restarted.
func ExampleClient_Reach() {
	servers := strings.Split(cmp.Or(os.Getenv("BERTH_SERVER"), "localhost:7420"), ",")
	client, err := lookupclient.Open(lookupclient.Config{Servers: servers, Cache: 1_000_000, Attempts: 10})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	member, err := client.Join(ctx, lookupclient.MemberConfig{Name: "users-1", Address: "10.0.0.7:8080", Kinds: map[string]lookupclient.Kind{"user": {}}})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)

	tries := 0
	deliver := func(address string, epoch placement.Epoch) error {
		tries++
		if tries == 1 {
			return errors.New("connection refused")
		}
		return nil
	}
	user := placement.Identity{Kind: "user", Key: "42"}
	err = client.Reach(ctx, user, func(_ context.Context, p lookupclient.Placement) error {
		if err := deliver(p.Address, p.Epoch); err != nil {
			// it was not delivered, so it is safe to retry
			return fmt.Errorf("%w: %w", lookupclient.ErrGone, err)
		}
		fmt.Println("delivered to", p.Member)
		return nil
	})
	fmt.Println(tries, err)
	// Output:
	// delivered to users-1
	// 2 <nil>
}
