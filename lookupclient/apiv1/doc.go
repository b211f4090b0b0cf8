// Package apiv1 is version 1 of berth's wire API. It contains the services and messages generated
// from berth.proto, and the fixed list of error reasons.
//
// The services are Placements (owners of identities), Members (hosting processes and their
// streams), Kinds (placement settings), Blocks (the block list), Sessions and Locks, Cluster (the
// servers) and Snapshots (the complete state). Every server serves all of them on its gRPC port.
// Its HTTP port serves them as JSON, except for Members.Session, and serves the snapshot as a file
// at /v1/snapshot.
//
// Go programs should use package lookupclient. For an RPC that has no method there, use the
// client's Conn, which retries calls and returns typed errors:
//
//	api := apiv1.NewClusterClient(client.Conn())
//	status, err := api.Status(ctx, &apiv1.StatusRequest{})
//
// Errors carry a google.rpc.ErrorInfo with the domain [ErrorDomain]. [ReasonOf] extracts its
// [Reason], [Reasons] describes all reasons, and [Status] builds such an error. A request larger
// than 4 MiB fails with INVALID_ARGUMENT. gRPC itself rejects one larger than 8 MiB, with the code
// RESOURCE_EXHAUSTED and no reason.
//
// Every response has the cluster ID in the [ClusterHeader] header. A request that sets this header
// fails if it reaches another cluster.
//
// Fields and reasons are only ever added, never renumbered or redefined. To regenerate the code,
// run make gen.
package apiv1
