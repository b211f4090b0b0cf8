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
package protoactor
