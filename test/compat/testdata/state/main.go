// Command state has programs that follow the manual of one release on stored state and alarms. Each
// prints a line, which must be the same with every later version of the library.
//
// Usage: state RELEASE, state receipts FILE KEY..., or state wallet LISTEN PEER_LISTEN
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"maps"
	"os"
	"reflect"
	"slices"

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
	commands = map[string]func(){}
	db       = must(sql.Open("sqlite", "state.db?_pragma=synchronous(off)"))
)

func main() { commands[os.Args[1]]() }

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// runPrograms passes each program the name of a kind, and prints its result.
func runPrograms(programs map[string]func(kind string) any) {
	for _, name := range slices.Sorted(maps.Keys(programs)) {
		fmt.Printf("%s: %v\n", name, programs[name](name))
	}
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

// enable sets a field that the upgrade notes prescribe, if this version has it.
func enable(settings any, name string) {
	if field := reflect.ValueOf(settings).Elem().FieldByName(name); field.IsValid() {
		field.SetBool(true)
	}
}

func update[T any](call func(handler), s *lookupclient.State[T], change func(*T)) (v T) {
	call(func(ctx context.Context, a *activation) (err error) {
		v, err = s.Update(ctx, a, func(v *T) error { change(v); return nil })
		return err
	})
	return v
}

// reload returns the value of the next activation.
func reload[T any](call func(handler), s *lookupclient.State[T]) (v T) {
	call(func(_ context.Context, a *activation) error { a.Stop(); return nil })
	call(func(_ context.Context, a *activation) (err error) {
		v, err = s.Get(a)
		return err
	})
	return v
}

// wrapClaim makes a State pass each loaded value to prepare.
func wrapClaim[T any](s *lookupclient.State[T], prepare func(placement.Identity, *T)) {
	claim := s.Claim
	s.Claim = func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (T, error) {
		v, err := claim(ctx, id, epoch)
		prepare(id, &v)
		return v, err
	}
}
