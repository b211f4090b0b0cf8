// Package api implements the gRPC services of lookupclient/apiv1 on one server. It validates
// requests, turns them into commands and reads, and waits for their results. A response states
// which server served it and at which consistency level. An error carries a reason from a fixed
// list.
//
// [New] creates a [Server] for a [serving.Backend], and [Server.Register] adds its services to a
// gRPC server. [Server.Unary] is the interceptor of the public port and forwards calls.
// [Server.UnaryPeer] is the interceptor of the peer port and does not.
//
// Every placement takes the path of [placeRun], whether it comes alone, in a BatchPlace call or on a
// pipeline.
//
// # Subpackages
//
// A call passes connlimit, requestlimit, access, forward and admission. The streams are in
// memberstream, pipeline and watch. Handlers share serving and apimsg. Packages diagnosis, kindload,
// stoplog and waitgraph keep what the status and the explanations report.
//
// # Goroutines
//
// A snapshot export has one goroutine that encodes the view, until the reader has finished or the
// call ends.
package api
