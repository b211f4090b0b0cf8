package main

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// fakeTimeout is the --timeout that runAgainst sets.
const fakeTimeout = 2 * time.Second

// runAgainst runs a command line in virtual time, against one in-memory server with the services
// that register adds.
func runAgainst(t *testing.T, register func(*grpc.Server), args ...string) (status int, stdout, stderr string) {
	t.Helper()
	status, stdout, stderr, _ = timeAgainst(t, register, args...)
	return status, stdout, stderr
}

// timeAgainst is like runAgainst, but also returns how long the command took.
func timeAgainst(t *testing.T, register func(*grpc.Server), args ...string) (status int, stdout, stderr string, took time.Duration) {
	t.Helper()
	var out, errs strings.Builder
	synctest.Test(t, func(t *testing.T) {
		network := raftnodetest.NewNetwork()
		l, err := network.Host("s1").Listen("s1:7420")
		if err != nil {
			t.Fatal(err)
		}
		// A handler that is still sleeping at the end would deadlock the synctest bubble.
		server := grpc.NewServer(grpc.WaitForHandlers(true))
		register(server)
		go func() { _ = server.Serve(l) }() // returns after Stop
		defer server.Stop()
		a := &cli.App{Out: &out, Err: &errs, Dial: network.Host("client").Dial}
		begin := time.Now()
		status = run(t.Context(), a, slices.Concat(args, []string{"--server", "s1:7420", "--timeout", fakeTimeout.String()}))
		took = time.Since(begin)
	})
	return status, out.String(), errs.String(), took
}

// serveLoopback serves the services that register adds until the test ends, and returns the
// address.
func serveLoopback(t *testing.T, register func(*grpc.Server)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	register(s)
	go func() { _ = s.Serve(l) }() // returns after Stop
	t.Cleanup(s.Stop)
	return l.Addr().String()
}
