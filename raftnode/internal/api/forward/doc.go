// Package forward runs a call on the leader, whichever server received it.
//
// A follower forwards a leader-only call to the leader, which never forwards it again. If there is
// no leader, or the connection to it fails, the follower retries until the call's deadline. The
// first server gives a write a request ID if it has none, so the write is applied at most once even
// if it is retried after an unknown outcome. RemoveServer, TransferLeadership and ExpireMember have
// no request ID and are not retried after an unknown outcome, except for an ExpireMember that lists
// incarnations. FinalizeUpgrade needs none, because it is idempotent. Between attempts, a call
// waits in a queue of package leaderwait.
//
// A follower forwards BatchPlace over a separate connection, so that read leases, session keepalives
// and single calls do not wait behind batches. Relayed member streams have their own connection too.
package forward
