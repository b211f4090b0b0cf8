// Package requestlimit checks a request's size and item counts before it is decoded, and charges it to the
// server's budget of request memory. A gRPC server needs both [Codec] and [Registrar]. The
// JSON API uses [CheckItems] and a [Reservation] of the same budget.
package requestlimit
