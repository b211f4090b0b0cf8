// Command exampleserver runs a cluster of one server for the examples of the client's packages, which
// start it through package examplecluster. It listens on loopback, keeps its data in a temporary
// directory, and prints its gRPC address. When its standard input ends, as it does if the example dies,
// it stops and removes the data.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/berth/berth/raftnode"
)

func main() {
	// These signals mean that the example is ending too. The data must still be removed.
	signal.Ignore(os.Interrupt, syscall.SIGPIPE)
	dir, err := os.MkdirTemp("", "berth-example-")
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(serve(dir), os.RemoveAll(dir)); err != nil {
		log.Fatal(err)
	}
}

func serve(dir string) error {
	const anyPort = "127.0.0.1:0"
	node, err := raftnode.Open(raftnode.Config{
		Name: "s1", DataDir: dir, RaftAddress: anyPort, GRPCAddress: anyPort, HTTPAddress: anyPort, Development: true,
	})
	if err != nil {
		return err
	}
	fmt.Println(node.GRPCAddr())
	_, err = io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, node.Close(context.Background()))
}
