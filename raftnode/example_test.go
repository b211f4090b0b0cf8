package raftnode_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// A program embeds a server, and uses it as its own client. For a cluster of three, give each server
// fixed addresses, all Raft addresses in Join, and an Expect of 3.
func Example() {
	dir, err := os.MkdirTemp("", "berth-example-") // a real server keeps its directory
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := raftnode.Open(raftnode.Config{
		Name:        "s1",
		DataDir:     dir,
		RaftAddress: "127.0.0.1:0",
		GRPCAddress: "127.0.0.1:0",
		HTTPAddress: "127.0.0.1:0",
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	defer node.Close(ctx)

	// Open returns before the cluster has formed. The client's calls wait for that.
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{node.GRPCAddr()}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	member, err := client.Join(ctx, lookupclient.MemberConfig{
		Name:    "shop-1",
		Address: "10.0.0.7:8080",
		Kinds:   map[string]lookupclient.Kind{"cart": {}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()
	p, _, err := client.Place(ctx, placement.Identity{Kind: "cart", Key: "42"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(node.Name(), "has placed", p.Identity, "on", p.Member)
	// Output: s1 has placed cart/42 on shop-1
}
