// Package api implements the gRPC services of lookupclient/apiv1 on one server. It validates
// requests, turns them into commands and reads, and waits for their results. A response states
// which server served it and at which consistency level. An error carries a reason from a fixed
// list.
//
// [New] creates a [Server] for a [serving.Backend], and [Server.Register] adds its services to a
// gRPC server. [Server.Unary] is the interceptor of the public port and forwards calls.
// [Server.UnaryPeer] is the interceptor of the peer port and does not.
//
// # Pipelines
//
// Calls on a pipeline need the same roles and pass the same admission control as unary calls, and
// count under their own method in the metrics. A lookup that the read lease covers runs on the
// goroutine that reads the stream. Writes of one method that arrive together with similar deadlines
// share a goroutine, which proposes them together and responds to each as soon as it is complete. Any
// other call gets its own goroutine. A server that stops finishes the calls that it has started and
// declines the rest, which the client then sends elsewhere. A server also declines the calls of a
// message that exceeds the budget of request memory.
//
// # Goroutines
//
// A snapshot export has one goroutine that encodes the view, until the reader has finished or the
// call ends.
package api
