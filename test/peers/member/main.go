// Command member is the benchmark's member with an empty Activate function. It is one file that uses
// only released names, so that make peers can also build it with the library of an earlier commit.
package main

import (
	"context"
	"flag"
	"log"
	"strings"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

func main() {
	name := flag.String("name", "", "the member's name")
	servers := flag.String("servers", "", "the servers' addresses, comma-separated")
	kind := flag.String("kind", "", "the kind to host")
	idleTimeout := flag.Duration("idle-timeout", 0, "release a key that has had no request for this long (default never)")
	flag.Parse()
	if *servers == "" {
		log.Fatal("-servers is required")
	}
	c, err := lookupclient.Open(lookupclient.Config{Servers: strings.Split(*servers, ",")})
	if err != nil {
		log.Fatal(err)
	}
	activate := func(context.Context, *lookupclient.Activation) error { return nil }
	m, err := c.Join(context.Background(), lookupclient.MemberConfig{
		Name: placement.MemberID(*name), Address: *name + ".invalid:1",
		Kinds: map[string]lookupclient.Kind{*kind: {Activate: activate, IdleTimeout: *idleTimeout}},
	})
	if err != nil {
		log.Fatal(err)
	}
	<-m.Done()
	log.Fatal(m.Err())
}
