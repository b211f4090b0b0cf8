// Package examplecluster gives the runnable Examples a cluster of one server, in their own process.
// In production, each server is a "berth serve" process instead, and a program gets their addresses
// from its settings. A test should use package lookuptest, which can also inject faults.
package examplecluster

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/berth/berth/raftnode"
)

// Start returns the server's address, and a function that stops it and removes its data. It ends the
// process on an error, because an Example has no *testing.T.
func Start() (servers []string, stop func()) {
	dir, err := os.MkdirTemp("", "berth-example-")
	if err != nil {
		log.Fatal(err)
	}
	node, err := raftnode.Open(raftnode.Config{
		Name: "s1", DataDir: dir, RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0",
	})
	if err != nil {
		log.Fatal(err)
	}
	return []string{node.GRPCAddr()}, func() {
		if err := errors.Join(node.Close(context.Background()), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}
