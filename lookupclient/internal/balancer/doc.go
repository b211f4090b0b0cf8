// Package balancer knows the servers of a client's cluster, and decides which one each call goes to.
// It plugs into gRPC's load balancing, so gRPC still manages the connections.
//
// Start with server_state.go. It has the one record of each server, its states and their transitions,
// and so every reason for which the client avoids a server.
//
// [Cluster] combines these parts:
//
//   - [Registry] holds the records. Its mutex also guards the next three parts.
//   - [EndpointSet] discovers servers and resolves their names. The client connects to discovered
//     servers and spares only while too few configured ones work.
//   - [Prober] sends a health check if a call or a watch is slow or fails. If the server fails it, the
//     client leaves that server until it passes one, and the waiting calls fail over.
//   - [LeaderWatcher] makes waiting calls fail over sooner if their leader has a successor.
//   - [ClusterID] keeps the client with one cluster.
//   - [ConnTracker] closes network connections without waiting for an unreachable peer.
//
// A [Route] travels in a call's context. It states the call's preferences to the picker, and records
// which server the call went to and whether it was sent. Retries and hedging are up to the caller.
package balancer
