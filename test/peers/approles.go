//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/berth/berth/internal/testing/slowdisk"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// The signals that make an application's process crash by itself.
const signalPanic, signalLeak = syscall.SIGUSR1, syscall.SIGUSR2

// largeHeap is what a process allocates for a request with the parameter "heap".
const largeHeap = 4 << 30

// runRole runs one of the processes that the benchmark starts.
func runRole(ctx context.Context, role string, args []string) error {
	crash := make(chan os.Signal, 1)
	signal.Notify(crash, signalPanic, signalLeak)
	go func() {
		if <-crash == signalPanic {
			panic("the benchmark has requested a crash")
		}
		allocate(8 * cgroupMemory)
	}()
	switch {
	case role == "service" && len(args) == 1:
		server := &http.Server{Addr: args[0], Handler: http.HandlerFunc(respond)}
		return serveUntilDone(ctx, server) // the agent sends SIGTERM only after its requests have finished
	case role == "member" && len(args) == 4:
		return runRoutingMember(ctx, args[0], args[1], args[2], strings.Split(args[3], ","))
	case role == "etcd-owner" && len(args) > 1:
		return runEtcdOwner(ctx, args[0], args[1:])
	case role == "etcd-session" && len(args) > 0:
		return runEtcdSession(ctx, args)
	case role == slowdisk.Role && len(args) == 0:
		return slowdisk.Serve(int32(syscall.Stdin))
	}
	return fmt.Errorf("invalid -role %q with %d arguments", role, len(args))
}

var heap atomic.Pointer[[]byte]

// allocate makes size bytes resident.
func allocate(size int) {
	b := make([]byte, size)
	for i := 0; i < size; i += os.Getpagesize() {
		b[i] = 1
	}
	heap.Store(&b)
}

// respond is the application. It responds with the ID of its process.
func respond(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("heap") {
		allocate(largeHeap)
	}
	fmt.Fprint(w, os.Getpid())
}

// serveUntilDone starts server, and leaves it running when ctx is done.
func serveUntilDone(ctx context.Context, server *http.Server) error {
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// runRoutingMember serves the application as a Go member, and leaves when ctx is done.
func runRoutingMember(ctx context.Context, name, kind, address string, servers []string) error {
	c, err := lookupclient.Open(lookupclient.Config{Servers: servers, Cache: 1000})
	if err != nil {
		return err
	}
	defer c.Close()
	m, err := c.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: address, Kinds: map[string]lookupclient.Kind{kind: {}}, RunDir: runDir,
	})
	if err != nil {
		return err
	}
	defer m.Close()
	router, mux := &httproute.Router{Client: c, Member: m}, http.NewServeMux()
	serve := func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) { respond(w, r) }
	mux.Handle("/keys/{key}", router.Handler(httproute.PathValue(kind, "key"), serve))
	server := &http.Server{Addr: address, Handler: mux}
	if err := serveUntilDone(ctx, server); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	return errors.Join(m.Leave(ctx), router.Shutdown(ctx), server.Shutdown(ctx))
}
