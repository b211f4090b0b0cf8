// Package diagnosis finds what makes requests fail, or soon will, although the cluster has a leader
// and a majority.
//
// Each server has a [Monitor], which counts the results of its requests and remembers its last
// backup. For the cluster's status, the leader collects each server's report and passes them to
// [Monitor.Assess], which adds the warnings. A Monitor also exports the metrics behind the alerts
// for the same conditions. It has no goroutine, and none of its state is replicated.
//
// A kind is in use if a member has hosted it in the past hour, or if its placements have failed in
// the past five minutes. A server counts failed requests since its start, and members that ended
// since it joined the cluster.
//
// A lookup, placement, removal or lock request fails with NO_LEADER, NO_QUORUM, OVERLOADED,
// LIMIT_REACHED, NO_ELIGIBLE_MEMBER, TOO_FEW_MEMBERS, TOO_STALE, OUTCOME_UNKNOWN, CORRUPT or
// INTERNAL, and a placement also with UNSETTLED. Results such as NOT_PLACED and the caller's own
// mistakes count as served.
package diagnosis
