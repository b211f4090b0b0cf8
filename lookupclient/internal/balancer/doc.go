// Package balancer decides which server each call of a berth client goes to. It plugs into gRPC's
// load balancing, so gRPC still manages the connections.
//
// One rule decides when the client leaves a server: it fails a health check, which is sent if a call
// or a watch there is slow or fails. The client then uses other connections until the server passes one.
//
//   - [EndpointSet] holds the configured and discovered server addresses. The balancer connects to
//     discovered servers and spares only while too few configured ones work.
//   - [Registry] tracks the latency and health of each server, and which one is the leader.
//   - [Route] travels in a call's context. It states the call's preferences, and records which
//     server the call went to and whether it was sent.
//   - [Prober] sends the health checks, and makes waiting calls fail over.
//   - [ConnTracker] closes network connections without waiting for an unreachable peer.
//
// The package knows nothing about individual RPCs. Retries and hedging are up to the caller.
package balancer
