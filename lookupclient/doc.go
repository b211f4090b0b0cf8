// Package lookupclient is the library that applications use. It asks a berth cluster who owns an identity, has identities
// placed and removed, hosts activations (the identities that this process owns, as they run), and takes locks.
//
// # Looking up
//
// Open a Client with the gRPC address of at least one server. Client.Lookup is linearizable, whichever server answers: it returns an
// owner that was current at some moment during the call, or says why there is none. It never guesses. Send the placement's
// Epoch with every request to the owner. The owner, and every resource behind it, must refuse an epoch that is smaller than
// one it has seen.
//
//	c, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420", "s2:7420", "s3:7420"}})
//	p, created, err := c.Place(ctx, placement.Identity{Kind: "cart", Key: "42"}) // gives it an owner, or finds the one it has
//	p, err = c.Lookup(ctx, p.Identity)                                           // p.Address, p.Epoch
//	if errors.Is(err, lookupclient.ErrNotPlaced) { … }
//
// LookupAll and PlaceAll take many identities in few calls. Remove asks the owner to stop, and waits until nobody can see
// the placement any more. Conn is the connection that all of this uses: make calls of apiv1 with it that have no method here.
//
// Look-ups go to the nearest healthy servers. If one is slow (Config.HedgeAfter), a second is asked too. Calls that fail are
// repeated; Config.Attempts and Config.Timeout limit how often and for how long. Config.Hooks are functions of yours that are
// called with what happens, for metrics.
//
// With Config.Cache a client remembers placements, and Lookup may answer from memory. Such an answer is marked Cached and may be
// out of date, so use the cache only if you send the epoch to the owner. The servers tell the client which placements have ended,
// and those are dropped; Forget drops one that the program has found to be wrong.
//
// Reach does all of it: it looks the owner up, or has the identity placed, calls your function to ask the owner, and begins again
// when the function returns ErrGone.
//
//	err = c.Reach(ctx, cart, func(ctx context.Context, p lookupclient.Placement) error {
//		err := ask(ctx, p.Address, p.Epoch)
//		if isGone(err) { // nobody there, or an owner under another epoch
//			return fmt.Errorf("%w: %w", lookupclient.ErrGone, err)
//		}
//		return err
//	})
//
// # Watching
//
// Client.Watch yields every event in the order of the log: of placements, members, locks, kinds and the block list. It begins now,
// after a Position that you have kept, or with a snapshot of the current state. When its server is lost, it goes on at another one.
//
//	for u, err := range c.Watch(ctx, lookupclient.WatchConfig{Kind: "cart", Snapshot: true}) {
//		… // u.Records are the state at the beginning, u.Events what happened since; keep u.Position to go on from there
//	}
//
// # Hosting
//
// Client.Join makes the process a member, which the cluster may choose as an owner. The member starts the activation and confirms
// it to the cluster. From then on nobody else owns the identity until the Activation's context ends. When the cluster cannot be
// reached, the context ends by the process's own clock as soon as the lease runs out, before another member can be chosen.
//
// Call Check right before each effect: after a pause of the process the context may not have ended yet.
//
//	m, err := c.Join(ctx, lookupclient.MemberConfig{
//		Name: "host-1", Address: "host-1:9000",
//		Kinds: map[string]lookupclient.Kind{"cart": {
//			Activate: func(ctx context.Context, a *lookupclient.Activation) error {
//				a.Value, err = load(ctx, a.Identity) // before anybody is sent here for it
//				return err
//			},
//			Run: func(a *lookupclient.Activation) { // may be left out
//				… // what it does by itself, with a.Epoch, until a.Context() ends; call a.Check right before an effect
//			},
//		}},
//	})
//	a, err := m.Activation(ctx, id, epoch) // when a request comes in: the activation, if it may act, or ErrGone
//	err = m.Leave(ctx)                     // stops and releases everything, so that nobody has to wait for the lease to run out
//
// A member whose lease has run out joins again by itself, as a new incarnation that owns nothing. When Member.Done closes although the
// program has ended nothing, the member is over for good, as after a restore of the cluster: end the process, and start it again.
//
// # Locking
//
// Client.OpenSession opens a session: a lease that is renewed in the background, and that locks depend on. Session.Acquire waits for
// a lock, first come, first served. Until the Lock's context ends, no other session holds the lock in a conflicting mode. The
// context ends by the process's own clock, as an activation's does.
//
// A lock alone does not protect a resource: the process may be stopped for any time between its check and its write. Send the
// Token of an exclusive lock with each write, and have the resource refuse smaller ones. Package fence has that check for Go
// programs, SQL databases and Redis.
//
//	s, err := c.OpenSession(ctx, lookupclient.SessionConfig{Holder: "ci-7"})
//	l, err := s.Acquire(ctx, "nightly", lookupclient.LockOptions{})
//	… // work, with l.Token, until l.Context() ends
//	err = l.Release(ctx)
//	err = s.Close(ctx)
//
// # Paused machines
//
// Members and sessions measure their leases with the machine's clock. Outside Linux, that clock may
// stop while the machine sleeps. On any system, including Linux, it may stop while a virtual machine
// is paused, migrated, or saved and resumed. [Activation.Check] and [Lock.Check] then succeed
// although there may be a new owner or holder, and only the fencing token protects a resource.
//
// # Errors
//
// A call to the cluster has one of three outcomes: it is done; it was refused and nothing has changed (ErrUnavailable, ErrOverloaded,
// ErrInvalid …); or its outcome is unknown (ErrUnknown). Its error is an *Error, with a reason from a closed list. Calls are
// repeated as long as that is safe: each change carries a request id, and is carried out once however often it is sent.
//
// Errors that do not come from the cluster are not an *Error: ErrClosed, ErrOwnedElsewhere and ErrLeaseLost of a member, the end
// of the context in which Session.Acquire waits, and *ReachError, which is about the owner. Tell them apart with errors.Is and
// errors.As.
//
// # Goroutines
//
//   - A Client has those of its gRPC connection and, with a cache, one that hears which placements have ended. Close waits for them.
//     Each look-up that waits has one until it ends, and so has each server that calls wait for.
//   - A Member has one loop that owns its state, one that ends the incarnation by the clock, two for its connection to the cluster,
//     and one for each function of Kind that runs. Close waits for all of them, and so does Leave while its context lasts.
//   - A Session has one that renews it and one that ends it by the clock. Close waits for both.
//
// # Testing
//
// Package lookuptest runs a cluster in the process of a test, with faults on demand, also in virtual time. Package contract makes a
// cluster usable by adapters of actor frameworks.
//
// DESIGN.md explains the decisions, and names the test of each rule.
package lookupclient
