// Package lookupclient is the Go client for berth, which gives each identity exactly one owner among
// your processes. For an HTTP service, start with packages service and sqlstate. They build on three
// calls, and each has an example:
//
//   - [Client.Join] makes the process a member, which the cluster can choose as an owner.
//   - [Member.Do] serves a request on the owner. The identity does not move until it has returned.
//   - [Client.Reach] calls the owner of an identity from any process, and places it if it has none.
//
// Together, with a [Client] from [Open] and a [State] for what is stored:
//
//	carts, err := sqlstate.Open[[]string](ctx, db)
//	m, err := c.Join(ctx, lookupclient.MemberConfig{
//		Name: "host-1", Address: "host-1:9000",
//		Kinds: map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})},
//	})
//
//	// On the owner, for each request. It returns ErrGone if m is not the owner.
//	err = m.Do(ctx, id, epoch, func(ctx context.Context, a *lookupclient.Activation) error {
//		_, err := carts.Update(ctx, a, func(items *[]string) error { *items = append(*items, item); return nil })
//		return err
//	})
//
//	// In any process. It retries while the function returns ErrGone.
//	err = c.Reach(ctx, id, func(ctx context.Context, p lookupclient.Placement) error {
//		return callOwner(ctx, p.Address, p.Epoch)
//	})
//
// Packages httproute and grpcroute call Reach and Do for you, over HTTP and gRPC. This package also
// has lookups, watches and locks.
//
// # Hosting
//
// A member starts an [Activation], the running instance of an identity, and confirms it to the
// cluster. From then on, it is the only owner of the identity until the activation's context is
// canceled. If the cluster is unreachable, the context is canceled when the lease expires by the
// local clock, before another member can be chosen. Send the epoch with each write: the process can
// be paused between any check and the write.
//
// [Member.Subscribe] serves a long-lived stream, and [Activation.Do] runs work that starts inside
// the process, such as a timer. [Member.Leave] releases everything without waiting for the lease.
//
// A member whose lease has expired rejoins automatically, as a new incarnation that owns nothing.
// [MemberConfig.OnLeaseLost] reports that, and [MemberConfig.NoRejoin] prevents it.
// If [Member.Done] closes without a call to Leave or Close, the member has stopped permanently, for
// example because the cluster was restored. Restart the process then.
//
// # Stored state
//
// A [State] keeps the value of each identity in your database. When an activation starts, the State claims
// the identity's row: it records the activation's epoch there, so that no earlier owner can write, and loads
// the value. [State.Get] then copies it from memory. [State.Update] passes a copy to your function,
// and keeps the result only once the database has stored it. So the next owner continues with every change
// that has succeeded, even after a crash.
//
// The requests of a kind with a State take turns: only one handler of an identity runs at a time. If an
// identity gets more changes than the database can write one by one, call [State.Batch], with which the
// waiting requests share one write. [State.Watch] follows the value, and [State.List] reads the stored values
// without activating their identities.
//
// A write that fails has one of two errors. After [ErrNotWritten], nothing was stored. After
// [ErrOutcomeUnknown], the change may have been stored, so the activation stops, and the next request loads
// the row again. If callers retry their requests, use sqlstate.Once, which applies each request at most once.
//
// Package sqlstate returns a State for PostgreSQL, MySQL, MariaDB or SQLite. For other storage, set
// [State.Claim] and [State.Write], with the help of package fence.
//
// # Jobs and messages
//
// A handler that calls a slow service makes the identity's other requests wait, and a crash can separate that
// call from the change that required it. A job avoids both problems. Register it with [HandleJob], and
// schedule it inside [State.Change]:
//
//	lookupclient.HandleJob(orders, "charge", charge) // before the member joins
//
//	_, err := orders.Change(ctx, a, func(o *Order, key *lookupclient.Key) error {
//		o.Status = "charging"
//		return key.Schedule("charge", lookupclient.JobOptions{Args: o.Total})
//	})
//
// The job is stored in the same write as the value, so the database has both or neither. It runs on the
// identity's owner, concurrently with the requests, and is retried until it succeeds or is canceled. Its
// result is a further change, which is stored exactly once. Its side effects can repeat, so pass [Job.Token]
// to other services as an idempotency key.
//
// To change another identity, send it a message with [Key.Send]. A message is also stored together with its
// sender's value. The function that [HandleMessage] has registered then changes the receiver exactly once,
// after the earlier messages from the same sender.
//
// Jobs and messages need a State of package sqlstate. Messages also need package service, which carries them
// between processes.
//
// # Looking up
//
// Open a [Client] with the gRPC address of at least one server. [Client.Lookup] is linearizable on
// any server: it returns an owner that was current at some moment during the call, or an error that
// explains why there is none. Send the placement's Epoch with every request to the owner. The
// owner, and every resource that it uses, must reject an epoch that is smaller than one it has
// seen.
//
//	c, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420", "s2:7420"}})
//	id := placement.Identity{Kind: "cart", Key: "42"}
//	p, created, err := c.Place(ctx, id) // assigns an owner, or returns the current one
//	p, err = c.Lookup(ctx, id)          // p.Address, p.Epoch
//	if errors.Is(err, lookupclient.ErrNotPlaced) { … }
//
// [Client.LookupAll] and [Client.PlaceAll] handle many identities in few calls. [Client.Remove]
// asks the owner to stop, and waits until the placement is no longer visible. For RPCs that Client
// has no method for, pass [Client.Conn] to a client of package [apiv1].
//
// Lookups go to the nearest healthy servers. A slow lookup is hedged: after [Config.HedgeAfter], it
// is also sent to a second server. Failed calls are retried within the limits of [Config.Attempts]
// and [Config.Timeout]. [Config.MeterProvider] enables metrics.
//
// With [Config.Cache], Lookup may return a cached placement. Such a result is marked Cached and may
// be out of date, so use the cache only if you send the epoch to the owner. The client watches the
// cluster and invalidates placements that have ended. [Client.Forget] invalidates one that the
// application has found to be wrong.
//
// Of the methods that return an owner, use:
//   - [Client.Reach] or [Client.ReachFrom] to send it a request. They place, cache and retry.
//   - [Client.Resolve] and [Client.ResolveAfter] if you retry by yourself, as actor frameworks do.
//   - [Client.Lookup], [Client.LookupAt] or [Client.LookupAll] if nothing must be placed.
//   - [Client.Place], [Client.PlaceAll] or their With forms to place ahead of the first request, to
//     pass [PlaceOptions], or to learn whether the identity was new.
//
// # Watching
//
// [Client.Watch] yields the events of placements, members, locks, kinds and the block list in log
// order. It starts at the current index, after a saved [Position], or with a snapshot of the
// current state. If its server fails, it resumes on another one.
//
//	for u, err := range c.Watch(ctx, lookupclient.WatchConfig{Kind: "cart", Snapshot: true}) {
//		… // u.Records hold the snapshot, u.Events the changes; save u.Position to resume
//	}
//
// [Client.Members] lists the members, and [Client.WatchMembers] keeps such a list up to date.
//
// # Locking
//
// [Client.OpenSession] opens a session: a lease that is renewed in the background and that locks
// depend on. [Session.Acquire] waits for a lock in FIFO order. Until the [Lock]'s context is
// canceled, no other session holds the lock in a conflicting mode. Like an activation's context, it
// is canceled by the local clock.
//
// A lock does not protect a resource by itself, because the process can be paused for any length of
// time between a check and a write. Send the Token of an exclusive lock with each write, and make
// the resource reject smaller tokens. Package fence implements that check for Go programs, SQL
// databases and Redis.
//
//	s, err := c.OpenSession(ctx, lookupclient.SessionConfig{Holder: "ci-7"})
//	l, err := s.Acquire(ctx, "nightly", lookupclient.LockOptions{})
//	… // work, fenced with l.Token, until l.Context() is done
//	err = l.Release(ctx)
//	err = s.Close(ctx)
//
// # Paused machines
//
// Members and sessions measure their leases with the machine's clock. Outside Linux, that clock may
// stop while the machine sleeps. On any system, including Linux, it may stop while a virtual
// machine is paused, migrated, or saved and resumed. [Activation.Check] and [Lock.Check] then
// succeed although there may be a new owner or holder, and only the fencing token protects a
// resource.
//
// # Errors
//
// A call to the cluster has one of three outcomes:
//   - It succeeded.
//   - It was rejected and changed nothing ([ErrUnavailable], [ErrOverloaded], [ErrInvalid], …).
//   - Its outcome is unknown ([ErrOutcomeUnknown]).
//
// A failed call returns an [*Error] with a reason from a fixed list. Calls are retried while that
// is safe. Each write carries a request ID, and is applied at most once however often it is sent.
//
// Errors that do not come from the cluster are not an *Error. These are [ErrClosed], a member's
// [ErrLeaseLost], the context error from a waiting Session.Acquire, and
// [*ReachError], which concerns the owner. Use [errors.Is] and [errors.As] to distinguish them.
//
// # Choosing a server
//
// Lookups go to the healthy servers with the lowest latency, and a slow lookup also goes to a
// second server. Unless the first has stopped responding, at most one in ten does, so that this
// cannot overload a slow cluster. Placements and lock calls go to the leader, and are retried as
// soon as a follower reports a new one.
//
// The client checks a server if a call has timed out, found no leader or waited for 1s, or if a
// watch has had no message for 2s. It leaves a server that is not ready or does not respond within
// 1s, and returns when that server passes a check. Meanwhile it uses another configured server, a
// discovered one, or a new connection to the same address, which a load balancer can lead elsewhere.
// A member searches in the same ways if its stream ends, its keepalive is overdue, or a follower
// reports a new leader.
//
// # Goroutines
//
//   - A Client has the goroutines of its gRPC connection and, with a cache, one that watches for
//     invalidations. Close waits for them. A slow lookup has one until it finishes, and so has each
//     server that calls are waiting for. Each open pipeline has goroutines that send and receive.
//     While the client has a member or a session, one goroutine polls the clock for their leases.
//   - A Member has an event loop that owns its state, one goroutine that enforces the lease expiry,
//     two for its stream to the leader, and one for each running [Kind] callback. Close waits for
//     all of them, except for a Deactivate that has run past [Kind.StopTimeout]. So does Leave,
//     until its context is done. Files member_state.go and activation_state.go have the states
//     and transitions.
//   - A Session has one goroutine that renews the lease and one that enforces its expiry. Close
//     waits for both.
//
// # Testing
//
// Package lookuptest runs a cluster inside a test process, with fault injection and optionally in
// virtual time. Package contract adapts a cluster to the interfaces of actor frameworks.
package lookupclient
