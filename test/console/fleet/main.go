// Command fleet runs the members that the console's tests and benchmark need, and that berth host
// cannot be: many in one process, with alarms, or failing. It prints "ready" once it has placed
// its identities, and then runs until it is killed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

var (
	server     = flag.String("server", "", "gRPC address of a server (required)")
	members    = flag.Int("members", 3, "number of members; every third has twice the weight")
	first      = flag.Int("first", 1, "number in the name of the first member")
	version    = flag.String("version", "v1", "value of the label version")
	kindList   = flag.String("kinds", "cart", "kinds to host, comma-separated")
	placements = flag.Int("placements", 0, "identities to place, divided equally among the kinds")
	alarms     = flag.Int("alarms", 0, "identities of each kind that get an alarm; that of the key 0 is due and fails")
	failing    = flag.Bool("failing", false, "fail every activation")
)

// membersPerClient keeps the streams of a connection below the server's limit.
const membersPerClient = 50

// fleet is the members of this process, by name.
type fleet map[placement.MemberID]*lookupclient.Member

func main() {
	flag.Parse()
	if *server == "" {
		log.Fatal("fleet: -server is required")
	}
	if err := run(context.Background(), strings.Split(*kindList, ",")); err != nil {
		log.Fatal("fleet: ", err)
	}
	fmt.Println("ready")
	select {}
}

func run(ctx context.Context, kinds []string) error {
	f, err := join(ctx, kinds)
	if err != nil {
		return err
	}
	client, err := open()
	if err != nil {
		return err
	}
	for _, kind := range kinds {
		// Otherwise the leader skips a member that confirms slowly, and the counts depend on the machine.
		if _, err := client.SetKind(ctx, kind, lookupclient.KindUpdate{Settle: placement.SettleOnPlace}); err != nil {
			return err
		}
		if err := placeAll(ctx, client, kind, *placements/len(kinds)); err != nil {
			return err
		}
		for i := range *alarms {
			due := time.Now().Add(time.Duration(i) * time.Hour)
			wake := func(ctx context.Context, a *lookupclient.Activation) error { return a.WakeBy(ctx, due) }
			if err := f.do(ctx, client, identity(kind, i), wake); err != nil {
				return err
			}
		}
	}
	return nil
}

func open() (*lookupclient.Client, error) {
	return lookupclient.Open(lookupclient.Config{Servers: []string{*server}, Timeout: time.Minute})
}

func identity(kind string, i int) placement.Identity {
	return placement.Identity{Kind: kind, Key: strconv.Itoa(i)}
}

func join(ctx context.Context, kinds []string) (f fleet, err error) {
	errDown := errors.New("the <b>database</b> is down")
	callbacks := lookupclient.Kind{Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
		return time.Time{}, errDown
	}}
	if *failing {
		callbacks.Activate = func(context.Context, *lookupclient.Activation) error { return errDown }
	}
	hosted := map[string]lookupclient.Kind{}
	for _, kind := range kinds {
		hosted[kind] = callbacks
	}
	f = fleet{}
	var client *lookupclient.Client
	for i := range *members {
		if i%membersPerClient == 0 {
			if client, err = open(); err != nil {
				return nil, err
			}
		}
		n := *first + i
		config := lookupclient.MemberConfig{
			Name:    placement.MemberID(fmt.Sprint("shop-", n)),
			Address: fmt.Sprint("127.0.0.1:", 10000+n), // nothing connects to it
			Kinds:   hosted,
			Labels:  map[string]string{"zone": string("ab"[n%2]), "version": *version},
		}
		if n%3 == 0 {
			config.Weight = 2 * placement.WeightDefault
		}
		if f[config.Name], err = client.Join(ctx, config); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// placeAll places the keys below n. It retries those that a busy cluster rejects.
func placeAll(ctx context.Context, client *lookupclient.Client, kind string, n int) error {
	ids := make([]placement.Identity, n)
	for i := range ids {
		ids[i] = identity(kind, i)
	}
	const batchSize, attemptsMax = 4000, 20
	for batch := range slices.Chunk(ids, batchSize) {
		for attempt := 1; ; attempt++ {
			results, err := client.PlaceAll(ctx, batch)
			if i := slices.IndexFunc(results, func(r lookupclient.Result) bool { return r.Err != nil }); i >= 0 {
				err = results[i].Err
			}
			if err == nil {
				break
			}
			if attempt == attemptsMax {
				return err
			}
		}
	}
	return nil
}

// do runs a request on the owner of an identity, which must be in this process.
func (f fleet) do(
	ctx context.Context, client *lookupclient.Client, id placement.Identity,
	handler func(context.Context, *lookupclient.Activation) error,
) error {
	p, _, err := client.Place(ctx, id)
	if err != nil {
		return err
	}
	owner := f[p.Member]
	if owner == nil {
		return fmt.Errorf("%v is on %s, which is in another process", id, p.Member)
	}
	return owner.Do(ctx, id, p.Epoch, handler)
}
