package apiv1

// RelayHeader is the gRPC metadata key with which a member that cannot reach the leader requests a
// relay of its Session stream. Its value is the leader's name, from the Redirect. A follower relays
// the stream if that server is still the leader, and otherwise sends another Redirect.
const RelayHeader = "berth-relay-to"
