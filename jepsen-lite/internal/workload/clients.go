package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// ClientsConfig configures [Clients].
type ClientsConfig struct {
	// Count is the number of clients that run random operations.
	Count int
	// Servers lists the initial servers. Every second client uses a single server, so that each
	// server's responses are checked. The other clients use any server.
	Servers []Server
	// Now returns the current servers, at least one, with the newest last. They differ from Servers
	// after a replacement. If Now is nil, Servers is used.
	Now func() []Server
	// Members lists the members to which identities are moved.
	Members []string
	// Kind is the kind of the identities. Identities is how many of them each group of [ClientsMax]
	// clients uses at a time.
	Kind       string
	Identities int
	// Summoned is the kind that members activate on demand (see [MemberConfig.Summons]). If it is
	// set, an additional client removes and moves those identities.
	Summoned string
	// Counters adds a client that places and moves counters (see [MemberConfig.Counters]).
	Counters bool
	// TimersUntil, if not nil, adds a client that places timers until it returns true.
	TimersUntil func() bool
	// Chats adds clients that keep streams open to chats, and move them (see [MemberConfig.Chats]).
	Chats bool
	// Readers adds one client per server that only sends lookups, and only to that server.
	Readers bool
	// Arrivals adds calls at a fixed rate, which does not fall if the cluster slows down. The members
	// must host [FloodKind].
	Arrivals bool
	// Routes adds a caller for each route. The members must host [FloodKind].
	Routes []Route
	// RoundTrip is the latency between the clients and the servers.
	RoundTrip time.Duration
	// Stale sets [Caller.Stale] for all clients.
	Stale bool
	// Common is the clock that all histories of the run share. Set it if there are separate client
	// processes (see [RunClientProcess]); an additional client then uses the same identities as they do.
	Common func() int64
	// Every is the mean time that a client sleeps between two operations.
	Every time.Duration
	Seed  uint64
	// TLS is the clients' certificate, if the servers use TLS.
	TLS lookupclient.TLSFiles
	// Dial opens the clients' connections.
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Recorder *history.Recorder
}

// Server is the name and gRPC address of a server.
type Server struct{ Name, Address string }

// Clients is the client workload of a run. Start it with [Clients.Run].
type Clients struct {
	config  ClientsConfig
	pools   []keyPool // one for each group of clients, and one for bursts
	journal *Coverage
	streams atomic.Uint64 // number of watch streams opened

	routesHolding atomic.Int64 // number of routes whose caller holds the lock that it keeps

	mu    sync.Mutex      // guards the fields below
	kept  map[string]bool // by member: whether it owned its pinned identity at the last check
	saved struct {        // see Saved
		index     uint64
		hasAlarms bool
		file      []byte
	}
}

// NewClients returns clients that are not yet running.
func NewClients(c ClientsConfig) *Clients {
	if c.Now == nil {
		c.Now = func() []Server { return c.Servers }
	}
	w := &Clients{config: c, journal: NewCoverage(c.Recorder), kept: map[string]bool{}}
	for i := range (c.Count + ClientsMax - 1) / ClientsMax {
		w.pools = append(w.pools, newPool(fmt.Sprintf("g%d", i+1), c.Identities))
	}
	w.pools = append(w.pools, newPool("burst", c.Identities)) // the last one: see runBursts
	return w
}

// Counts returns the number of operations invoked so far, and the number that succeeded.
func (w *Clients) Counts() (invoked, succeeded int64) { return w.journal.Counts() }

// StartRound starts a new coverage round: the clients favor each operation type until it has
// succeeded once more. See [Coverage.StartRound].
func (w *Clients) StartRound() { w.journal.StartRound() }

// Covered reports whether each operation type has succeeded since the last call to StartRound.
func (w *Clients) Covered() bool { return len(w.journal.Pending()) == 0 }

// Kept reports whether every member owned its pinned identity at the last check, and the
// caller of every route holds its lock.
func (w *Clients) Kept() bool {
	if int(w.routesHolding.Load()) < len(w.config.Routes) {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(w.config.Members, func(m string) bool { return !w.kept[m] })
}

// Keys returns the keys of all identities used so far.
func (w *Clients) Keys() []string {
	var list []string
	for _, p := range w.pools {
		list = append(list, p.keys()...)
	}
	if w.config.Common != nil {
		list = append(list, sharedPool{w.config.Common}.keys()...)
	}
	for _, m := range w.config.Members {
		list = append(list, pinnedKey(m))
	}
	return list
}

// Current returns the keys of the identities that are in use now.
func (w *Clients) Current() []string {
	var list []string
	for _, p := range w.pools {
		list = append(list, p.current()...)
	}
	return list
}

// Run runs the clients until ctx is done, and waits for their last operations. It also runs one
// client per member that pins an identity there, the readers if configured, the watchers and the
// exporter. It returns an error if a client cannot be opened or an exported state cannot be
// decoded.
func (w *Clients) Run(ctx context.Context) (err error) {
	var opened []*lookupclient.Client
	defer func() {
		for _, c := range opened {
			err = errors.Join(err, c.Close())
		}
	}()
	var errs []error
	client := func(servers ...Server) *lookupclient.Client {
		c, err := w.config.openClient(servers)
		if err != nil {
			errs = append(errs, err)
			return nil
		}
		opened = append(opened, c)
		return c
	}
	// Several workers share this client, so that one pipeline carries concurrent calls.
	shared := client(w.config.Servers...)
	var all []func()
	var mu sync.Mutex // guards errs once the clients are running
	onServer := func(s Server, ask func(ctx context.Context, c *lookupclient.Client, server string)) {
		all = append(all, func() {
			err := w.runOnServer(ctx, s, ask)
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
	}
	for i := range w.config.Count {
		a := w.newWorker(fmt.Sprintf("c%d", i+1), i)
		a.pool = w.pools[i/ClientsMax]
		if i%2 == 0 {
			onServer(w.config.Servers[i/2%len(w.config.Servers)], func(ctx context.Context, c *lookupclient.Client, server string) {
				a.connect(c, server).run(ctx)
			})
		} else {
			all = append(all, func() { a.connect(shared, "").run(ctx) })
		}
	}
	if w.config.Count > 0 {
		all = append(all, func() { w.runBursts(ctx, shared) })
	}
	if w.config.Common != nil {
		a := w.newWorker("common", 5*seedStride)
		a.pool = sharedPool{w.config.Common}
		all = append(all, func() { a.connect(shared, "").run(ctx) })
	}
	for i, m := range w.config.Members {
		a := w.newWorker("k-"+m, seedStride+i)
		a.Patient = true // a second owner can only be detected if there is a first
		all = append(all, func() { a.connect(shared, "").keepPinned(ctx, m) })
	}
	if w.config.Readers {
		for i, s := range w.config.Servers {
			a := w.newWorker("r-"+s.Name, 4*seedStride+i)
			a.pool = w.pools[0]
			onServer(s, func(ctx context.Context, c *lookupclient.Client, server string) { a.connect(c, server).readLoop(ctx) })
		}
	}
	if w.config.Summoned != "" {
		if c := client(w.config.Servers...); c != nil {
			all = append(all, func() { w.displaceLoop(ctx, c, w.random(6*seedStride)) })
		}
	}
	if w.config.Arrivals {
		if c := client(w.config.Servers...); c != nil {
			all = append(all, func() { runArrivals(ctx, c) })
		}
	}
	for i, r := range w.config.Routes {
		c, err := w.config.openRoute(r)
		if err != nil {
			return err
		}
		opened = append(opened, c)
		all = append(all, func() { w.runRoute(ctx, i, c) })
	}
	if w.config.Counters {
		all = append(all, func() { w.shuffleLoop(ctx, shared, w.random(7*seedStride)) })
	}
	if w.config.TimersUntil != nil {
		all = append(all, func() { PlaceTimers(ctx, shared, w.config.TimersUntil) })
	}
	if w.config.Chats {
		all = append(all, func() { w.runChats(ctx, shared, 8*seedStride) })
	}
	// One watcher per server uses only that server. Of two more, one starts from a snapshot and one
	// filters for the pinned identities.
	for i, s := range w.config.Servers {
		x := w.newWatcher(nil, lookupclient.WatchConfig{})
		x.Random = w.random(2*seedStride + i)
		onServer(s, func(ctx context.Context, c *lookupclient.Client, _ string) {
			x.Client = c
			x.Run(ctx)
		})
	}
	for i, config := range []lookupclient.WatchConfig{{Snapshot: true}, {Kind: w.config.Kind, Prefix: pinnedKey("")}} {
		if c := client(w.config.Servers...); c != nil {
			x := w.newWatcher(c, config)
			x.Random = w.random(2*seedStride + len(w.config.Servers) + i)
			all = append(all, func() { x.Run(ctx) })
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	var group sync.WaitGroup
	for _, run := range all {
		group.Go(run)
	}
	err = (&exporter{w, w.random(3 * seedStride)}).run(ctx)
	group.Wait()
	return errors.Join(append(errs, err)...)
}

// removalPollInterval is how often a single-server client checks that its server is still in the
// cluster.
const removalPollInterval = 100 * time.Millisecond

// runOnServer calls ask with a client that uses only s, until ctx is done. If s is removed from the
// cluster, it starts over with the newest server.
func (w *Clients) runOnServer(ctx context.Context, s Server, ask func(ctx context.Context, c *lookupclient.Client, server string)) error {
	for {
		c, err := w.config.openClient([]Server{s})
		if err != nil {
			return err
		}
		callCtx, leave := context.WithCancel(ctx)
		var group sync.WaitGroup
		group.Go(func() { ask(callCtx, c, s.Name) })
		now := w.config.Now()
		for ctx.Err() == nil && slices.Contains(now, s) {
			ctxtime.Sleep(ctx, removalPollInterval)
			now = w.config.Now()
		}
		leave()
		group.Wait()
		if err := c.Close(); err != nil || ctx.Err() != nil {
			return err
		}
		s = now[len(now)-1]
	}
}

// displaceLoop removes and moves on-demand identities until ctx is done.
func (w *Clients) displaceLoop(ctx context.Context, c *lookupclient.Client, r *rand.Rand) {
	for ctx.Err() == nil {
		DisplaceOnDemand(ctx, r, c, w.config.Summoned, w.config.Members)
		ctxtime.Sleep(ctx, time.Duration(r.Int64N(int64(onDemandIntervalMax))))
	}
}

// shuffleLoop places and moves counters until ctx is done.
func (w *Clients) shuffleLoop(ctx context.Context, c *lookupclient.Client, r *rand.Rand) {
	for ctx.Err() == nil {
		ShuffleCounter(ctx, r, c, w.config.Members)
		ctxtime.Sleep(ctx, time.Duration(r.Int64N(int64(CounterIntervalMax))))
	}
}

// seedStride separates the random streams of the client roles. Each client has its own stream, so a
// role can have up to this many clients.
const seedStride = 1000

func (w *Clients) random(n int) *rand.Rand { return rand.New(rand.NewPCG(w.config.Seed, uint64(n))) }

func (w *Clients) newWorker(name string, n int) *worker {
	return &worker{Clients: w, Caller: &Caller{Name: name, Journal: w.journal, Random: w.random(n), Stale: w.config.Stale}}
}

// streamDurationMax is the longest that a watcher stays on one stream.
const streamDurationMax = 4 * time.Second

func (w *Clients) newWatcher(c *lookupclient.Client, config lookupclient.WatchConfig) *Watcher {
	return &Watcher{Client: c, Journal: w.config.Recorder, Config: config, For: streamDurationMax, Streams: &w.streams}
}

// giveUpAfter is how long a client retries an operation while no server is reachable.
const giveUpAfter = 300 * time.Millisecond

// connectRoundTrips covers the handshakes of TCP, TLS and HTTP/2, and a first call.
const connectRoundTrips = 4

// openClient returns a client for servers. Given a single server, the client never discovers
// others.
func (config *ClientsConfig) openClient(servers []Server) (*lookupclient.Client, error) {
	c := lookupclient.Config{GiveUpAfter: giveUpAfter + connectRoundTrips*config.RoundTrip, ServersOnly: len(servers) == 1, TLS: config.TLS}
	for _, s := range servers {
		c.Servers = append(c.Servers, s.Address)
	}
	if dial := config.Dial; dial != nil {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) }
	}
	return lookupclient.Open(c)
}
