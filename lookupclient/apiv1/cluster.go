package apiv1

// ClusterHeader is the gRPC metadata key, and as Berth-Cluster the HTTP header, that carries a
// cluster ID. In a response it is the server's cluster. In a request it is the cluster that the
// caller expects: a server of another cluster rejects the call with CLUSTER_MISMATCH without
// executing it.
const ClusterHeader = "berth-cluster"
