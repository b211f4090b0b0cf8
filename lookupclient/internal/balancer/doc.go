// Package balancer decides which server each call of a berth client goes to. It plugs into gRPC's
// load balancing, so gRPC still manages the connections.
//
//   - [EndpointSet] holds the configured and discovered server addresses. The balancer connects to
//     discovered servers only while too few configured ones are reachable.
//   - [ServerStats] tracks the latency and health of each server, and which one is the leader.
//   - [Route] travels in a call's context. It states the call's preferences, and records which
//     server the call went to and whether it was sent.
//   - [Prober] sends health checks to the servers of slow calls, and makes those calls fail over.
//   - [ConnTracker] closes network connections without waiting for an unreachable peer.
//
// The package knows nothing about individual RPCs. Retries and hedging are up to the caller.
package balancer
