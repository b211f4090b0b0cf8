// Package openloop sends the load of the benchmarks that measure bursts, rollouts and other events. It writes
// to random keys at a fixed rate, whatever the responses, as independent users do. The callers of a closed
// loop would slow down with the service, and so hide a backlog.
//
// A [Loop] sends the requests, a [Timeline] records their outcomes, and a [Comparison] lets several
// services take turns. docs/internals/benchmarks.md has the method.
package openloop
