// Package protoactor runs the clusters of protoactor-go on berth. One option, [WithBerth], supplies
// the identity lookup, the cluster provider and the cluster context, so an application needs no
// Consul or etcd, and each grain is active on at most one member.
//
//	config := cluster.Configure("shop", nil, nil, remote.Configure(host, port),
//		cluster.WithKinds(kinds...),
//		protoactor.WithBerth(protoactor.Config{Client: lookupclient.Config{Servers: servers}}))
//	c := cluster.New(actor.NewActorSystem(), config)
//	c.StartMember()
//	defer protoactor.Shutdown(c)
//
// A grain handles messages only while its member holds a lease, so all grains stop if berth loses
// the majority of its servers. A process can be paused in the middle of a handler: send [Epoch]
// with each write to storage. docs/protoactor.md describes what else changes for an application.
//
// # Stops and panics
//
// When a grain stops, it first works through its mailbox. After half of StopTimeout (10s), the rest
// of the mailbox becomes dead letters. After all of it, the successor starts within one lease, even
// if a handler still runs.
//
// A member that shuts down stops its grains. It finishes its deliveries, waits one request timeout
// for its own requests, and stays in the topology for up to LeaveTimeout, which counts as at least
// 10s. Even Shutdown(false) stops its grains, in the background.
//
// A grain whose handler panics restarts. If the supervisor stops it, the next activation starts a
// second later. berth counts no crash.
//
// If middleware recovers a panic in Init or Started, the grain stops at its next message. After a
// panic in Stopping or Stopped, the stop continues.
//
// # Requests
//
// A request is repeated for up to ten activations. RequestFuture repeats through the root context.
// A request that a grain forwards to a stopped actor fails with ErrDeadLetter, but is repeated if
// the grain is stopping. One that a child has not handled when the grain stops times out.
//
// # Limits
//
// If a context decorator passes its own context to next, a grain's continuations are checked only
// when queued, and a child's never. Epoch and LeaseLeft return zero for a child's context. A kind's
// WithOnInit hooks see a temporary PID. Each grain has one parked goroutine. For an identity that
// is not UTF-8, only its own member gets ActivationTerminated.
//
// # Names
//
// Kind Cart of cluster shop is shop.Cart in berth. If that is invalid, or the cluster's name has a
// dot, the name ends in a hash. An identity that berth would reject, or that starts with %, becomes
// % and its percent-encoding. If that exceeds 512 bytes, it becomes %# and its SHA-256, and costs
// callers an extra message.
package protoactor
