// Package readiness tests, on real processes, that a rolling restart can rely on berth status --wait.
// For every cause of unreadiness, /readyz, the gRPC health service and the status must agree. Once the
// status succeeds, the cluster must commit without any one of its voters.
//
// The tests have the build tag system. They need Linux, where 127.0.0.2 is a loopback address.
package readiness
