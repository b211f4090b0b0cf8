package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

func init() {
	commands["linger"] = func(args []string) { runLinger(open(args[0]), args[1]) }
}

// runLinger gives a member some placements, and leaves after a line on standard input. While the
// member lingers, it must keep them and get no others.
func runLinger(c *lookupclient.Client, name string) {
	kinds := map[string]lookupclient.Kind{name: {}}
	m := must(c.Join(ctx, lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: kinds, Linger: time.Hour}))
	place := func(key string, n int) (list []lookupclient.Placement) {
		for i := range n {
			p, _, err := c.Place(ctx, placement.Identity{Kind: name, Key: fmt.Sprint(key, i)})
			check(err)
			list = append(list, p)
		}
		return list
	}
	old := place("old", 5)
	join(c, name+"-successor", kinds)
	emit("ready")
	bufio.NewScanner(os.Stdin).Scan()

	left := make(chan error)
	go func() { left <- m.Leave(ctx) }()
	time.Sleep(time.Second) // a drain would have evicted them by now
	for _, p := range place("new", 20) {
		if string(p.Member) == name {
			log.Fatalf("%v was placed on the lingering member", p.Identity)
		}
	}
	for _, want := range old {
		if got := must(c.Lookup(ctx, want.Identity)); got.Epoch != want.Epoch || m.State().Held != len(old) {
			log.Fatalf("got %+v and %d activations, want %+v and %d", got, m.State().Held, want, len(old))
		}
	}
	m.EndLinger()
	check(<-left)
	emit("passed")
}
