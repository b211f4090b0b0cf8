package workload

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Route is one way in which a caller finds the servers. Its caller has a client with the default
// settings. It keeps one lock throughout, and makes one call after another.
type Route struct {
	// Name identifies the route in the history (see [history.RouteOf]). It has no dot.
	Name string
	// Servers are the addresses that the client is given.
	Servers []string
	// Dial opens the client's connections.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

const (
	// routeInterval is the time between two calls on a route, and between two checks of its locks.
	routeInterval = 250 * time.Millisecond
	// routeTimeout limits a call. It is long, because the client itself must leave a failed server.
	routeTimeout = 20 * time.Second
)

// openRoute returns the client of a route.
func (config *ClientsConfig) openRoute(r Route) (*lookupclient.Client, error) {
	dial := func(ctx context.Context, address string) (net.Conn, error) { return r.Dial(ctx, "tcp", address) }
	return lookupclient.Open(lookupclient.Config{Servers: r.Servers, TLS: config.TLS, Dial: dial})
}

// runRoute runs the caller of route number n until ctx is done. One session keeps its lock. Another
// repeatedly acquires a second lock, places a new identity, looks it up, and releases the lock.
func (w *Clients) runRoute(ctx context.Context, n int, c *lookupclient.Client) {
	route := history.RoutePrefix + w.config.Routes[n].Name
	contender := func(job string, stream int) *Contender {
		name := route + "." + job
		return &Contender{
			Caller: &Caller{
				Name: name, API: apiv1.NewPlacementsClient(c.Conn()), Journal: w.journal,
				Random: w.random(9*seedStride + stream), Patient: true,
			},
			Client: c, Session: lookupclient.SessionConfig{Holder: name}, timeout: routeTimeout,
			Want: func() LockRequest { return LockRequest{Name: name, Mode: history.Exclusive} },
			Rest: func(ctx context.Context) { ctxtime.Sleep(ctx, routeInterval) },
		}
	}
	keeper, caller := contender("keeps", 2*n), contender("calls", 2*n+1)
	keeper.Use = func(ctx context.Context, l *Holding) {
		w.routesHolding.Add(1)
		defer w.routesHolding.Add(-1)
		w.recordHold(ctx, l)
	}
	placed := 0
	caller.Use = func(ctx context.Context, l *Holding) {
		var hold sync.WaitGroup
		defer hold.Wait()
		ctx, release := context.WithCancel(ctx)
		defer release()
		hold.Go(func() { w.recordHold(ctx, l) })
		placed++
		id := placement.Identity{Kind: FloodKind, Key: fmt.Sprint(route, "-", placed)}
		callUntilSuccess(ctx, func(ctx context.Context) error {
			_, err := caller.Place(ctx, id)
			return err
		})
		callUntilSuccess(ctx, func(ctx context.Context) error { return caller.Lookup(ctx, id) })
		caller.Rest(ctx)
	}
	var group sync.WaitGroup
	group.Go(func() { keeper.Run(ctx) })
	caller.Run(ctx)
	group.Wait()
}

// callUntilSuccess makes a call after each routeInterval, until one succeeds or ctx is done.
func callUntilSuccess(ctx context.Context, call func(context.Context) error) {
	for ctxtime.Wait(ctx, routeInterval) {
		callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), routeTimeout)
		err := call(callCtx)
		cancel()
		if err == nil {
			return
		}
	}
}

// recordHold records that l is held, until it is lost or ctx is done.
func (w *Clients) recordHold(ctx context.Context, l *Holding) {
	b := &holdTracker{
		rec: w.config.Recorder, interval: routeInterval,
		hold: history.Hold{Lock: l.LockRequest.Name, Member: l.By, Epoch: uint64(l.Token), Mode: l.Mode},
	}
	held, cancel := context.WithCancel(l.Context())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	ownerLoop(held, b, l.Check, false, func() {})
	b.endLock(l)
}
