package apiv1

// ClusterHeader is the gRPC metadata key, and as Berth-Cluster the HTTP header, that carries a
// cluster ID. In a response it is the server's cluster. In a request it is the cluster that the
// caller expects: a server of another cluster rejects the call with CLUSTER_MISMATCH without
// executing it.
const ClusterHeader = "berth-cluster"

// RelayHeader is the gRPC metadata key with which a member that cannot reach the leader requests a
// relay of its Session stream. Its value is the leader's name, from the Redirect. A follower relays
// the stream if that server is still the leader, and otherwise sends another Redirect.
const RelayHeader = "berth-relay-to"
