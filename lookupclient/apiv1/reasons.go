package apiv1

import (
	"google.golang.org/grpc/codes"
)

// ErrorDomain is the domain of the google.rpc.ErrorInfo in every error of the API.
const ErrorDomain = "berth"

// Reason identifies why a call failed. The set of reasons is fixed, so clients may branch on it.
type Reason string

// The error reasons. [Reasons] describes each.
const (
	ReasonNotPlaced          Reason = "NOT_PLACED"
	ReasonUnsettled          Reason = "UNSETTLED"
	ReasonNoLeader           Reason = "NO_LEADER"
	ReasonNoQuorum           Reason = "NO_QUORUM"
	ReasonUnreachable        Reason = "UNREACHABLE"
	ReasonOverloaded         Reason = "OVERLOADED"
	ReasonLimitReached       Reason = "LIMIT_REACHED"
	ReasonOutcomeUnknown     Reason = "OUTCOME_UNKNOWN"
	ReasonEpochMismatch      Reason = "EPOCH_MISMATCH"
	ReasonLockHeld           Reason = "LOCK_HELD"
	ReasonLockLost           Reason = "LOCK_LOST"
	ReasonLockNotFound       Reason = "LOCK_NOT_FOUND"
	ReasonNoEligibleMember   Reason = "NO_ELIGIBLE_MEMBER"
	ReasonTooFewMembers      Reason = "TOO_FEW_MEMBERS"
	ReasonIdentityBlocked    Reason = "IDENTITY_BLOCKED"
	ReasonNoSuchIdentity     Reason = "NO_SUCH_IDENTITY"
	ReasonMemberExpired      Reason = "MEMBER_EXPIRED"
	ReasonMemberUnknown      Reason = "MEMBER_UNKNOWN"
	ReasonMemberBlocked      Reason = "MEMBER_BLOCKED"
	ReasonMemberFailed       Reason = "MEMBER_FAILED"
	ReasonJobNotFound        Reason = "JOB_NOT_FOUND"
	ReasonIndexCompacted     Reason = "INDEX_COMPACTED"
	ReasonTooStale           Reason = "TOO_STALE"
	ReasonClusterMismatch    Reason = "CLUSTER_MISMATCH"
	ReasonUnsupportedVersion Reason = "UNSUPPORTED_VERSION"
	ReasonUnauthenticated    Reason = "UNAUTHENTICATED"
	ReasonPermissionDenied   Reason = "PERMISSION_DENIED"
	ReasonInvalidArgument    Reason = "INVALID_ARGUMENT"
	ReasonCorrupt            Reason = "CORRUPT"
	ReasonInternal           Reason = "INTERNAL"
)

// ReasonInfo describes a [Reason].
type ReasonInfo struct {
	Reason Reason
	// Code is the gRPC status code of errors with this reason.
	Code codes.Code
	// Retry reports whether the same call may succeed later without other intervention. A write
	// with an unknown outcome may be retried with the same request ID.
	Retry bool
	// Meaning, Check and Fix are human-readable: what happened, where to look, and what to do.
	Meaning, Check, Fix string
}

var reasons = []ReasonInfo{
	{ReasonNotPlaced, codes.NotFound, false,
		"The identity has no owner. The result is linearizable: at some point during the call, it had no placement.",
		"Run berth list --kind KIND to check the spelling of the identity.",
		"berth place KIND/KEY gives it an owner."},
	{ReasonUnsettled, codes.Unavailable, true,
		"The identity has no settled owner yet. Either the chosen owner has not confirmed, or a removal has not reached all servers.",
		"The error names the member that berth is waiting for. Run berth member list to check that it is live.",
		"Retry in a moment. If the member does not confirm in time, berth tries the next candidate member."},
	{ReasonNoLeader, codes.Unavailable, true,
		"The cluster has no leader, or this server does not know it. An election is in progress. Nothing was changed.",
		"berth status shows which servers are reachable and the state of each. /v1/server on a server's HTTP port shows the same.",
		"Retry: an election usually takes under a second. A new cluster elects a leader once --expect servers are running. " +
			"If the error persists, see NO_QUORUM."},
	{ReasonNoQuorum, codes.Unavailable, true,
		"The server cannot reach a majority of the voting servers. Either they are down, or it is partitioned from them. " +
			"Nothing was changed.",
		"berth status shows which servers are reachable, even without a leader. Also check the network between the servers' Raft ports.",
		"Run berth status. If it finds a leader, use another server and repair this one's network. " +
			"Otherwise restart servers, each with its own disk and its usual command line, until a majority is running."},
	{ReasonUnreachable, codes.Unavailable, true,
		"No server was reachable at any of the addresses tried. Nothing was changed.",
		"The error lists each address and its failure. Check that a server is running there and that the port is its gRPC port.",
		"berth dev starts a local cluster. To use another cluster, set --server or BERTH_SERVER."},
	{ReasonOverloaded, codes.ResourceExhausted, true,
		"The server is overloaded and rejected the call without executing it.",
		"Check berth status and the metric berth_proposals_waiting.",
		"Retry with backoff and fewer concurrent calls. Use BatchPlace to place many identities in one call."},
	{ReasonLimitReached, codes.ResourceExhausted, false,
		"The cluster has reached its limit of placements, kept identities, members, kinds, blocks, moves, sessions or lock claims. " +
			"Nothing was changed.",
		"The error names the limit. See berth status, berth member list, berth block list and berth lock list.",
		"Remove what is no longer needed. " +
			"For more placements or alarms, start the servers with a larger --max-placements or --max-alarms. " +
			"The other limits are fixed."},
	{ReasonOutcomeUnknown, codes.Unknown, true,
		"The change was proposed, but its result did not arrive. A connection or the leader was lost during the call. " +
			"The change may have been applied, or may be applied later.",
		"berth lookup KIND/KEY shows the current state.",
		"Retry with the same request ID: the change is applied at most once. The command line does this automatically."},
	{ReasonEpochMismatch, codes.Aborted, false,
		"The identity's placement has a different epoch than the request. The caller has been fenced off.",
		"The error has the current epoch and member.",
		"Stop acting on the old epoch, and look up the identity again."},
	{ReasonLockHeld, codes.FailedPrecondition, true,
		"The lock is not free. It has a holder or a waiter, its lock-delay has not expired, " +
			"or it is in use in another way, such as a semaphore of a different size. " +
			"After a restore, no lock is granted for several minutes.",
		"The error names the holder, its session and its remaining lease. berth lock get NAME shows all holders and waiters.",
		"Wait for the lock with a timeout (--wait 1m); waiters are served in order. " +
			"If the holder is stuck, force-release the lock with berth lock break NAME. " +
			"After a restore, the error names the command that ends the wait."},
	{ReasonLockLost, codes.Aborted, false,
		"The session does not hold the lock. The session expired or was closed, the lock was broken, or it was never acquired. " +
			"Another client may hold it.",
		"berth lock get NAME shows the current holder. " +
			"Check the previous holder's log and clock for a pause or partition longer than its TTL.",
		"Immediately stop the work that the lock protected. Release the lock if it was broken, then acquire it again to get a new token."},
	{ReasonLockNotFound, codes.NotFound, false,
		"No lock with this name has a holder or a waiter.",
		"Run berth lock list to check the spelling of the name.",
		"Acquire it with berth lock run NAME -- COMMAND or berth lock acquire NAME."},
	{ReasonNoEligibleMember, codes.FailedPrecondition, false,
		"No member is eligible for the identity. " +
			"Either no live member hosts the kind and has spare capacity, or every candidate member failed.",
		"berth member list shows the kinds, state and load of each member. The error lists why each of them failed.",
		"Start a member that hosts the kind: berth host --name NAME --kinds KIND, or Client.Join in your program. " +
			"For a draining, cordoned or blocked member, use berth member undrain, uncordon or unblock."},
	{ReasonTooFewMembers, codes.FailedPrecondition, true,
		"The kind has a minimum of members and has not reached it yet, so none of its identities is placed. Nothing was changed.",
		"The error has the numbers of eligible and required members. See berth kind list and berth member list.",
		"Start more members that host the kind, and retry. To start with fewer, lower the minimum: berth kind set KIND --min-members N."},
	{ReasonIdentityBlocked, codes.FailedPrecondition, false,
		"The identity is on the block list, so it is not placed. " +
			"Either an operator blocked it, or berth blocked it temporarily after repeated crashes. Nothing was changed.",
		"The error has the block's reason, author (berth, for a crash loop) and expiry. " +
			"See berth block list and berth lookup KIND/KEY --history.",
		"berth unblock KIND/KEY takes it off the block list and resets its crash count. " +
			"A block after crashes also expires by itself, so fix their cause, and retry."},
	{ReasonNoSuchIdentity, codes.NotFound, false,
		"The chosen member's application reported that the identity does not exist. No other member was tried, and no crash was counted.",
		"Check the spelling of the key, and whether the application's database has it.",
		"Create the identity in the application, and place it again."},
	{ReasonMemberExpired, codes.FailedPrecondition, false,
		"The member's incarnation has ended. Its lease expired, it left, or it was blocked. It no longer owns its placements.",
		"Run berth member list.", "Stop every activation of that incarnation and join again."},
	{ReasonMemberUnknown, codes.NotFound, false,
		"No member has this name.", "Run berth member list.", "Check the spelling."},
	{ReasonMemberBlocked, codes.FailedPrecondition, false,
		"The member is on the block list, so it cannot join. " +
			"An incarnation that was live when it was blocked gets no placements and no lease renewals: " +
			"it releases its placements and ends, and unblocking does not revive it. Nothing was changed.",
		"The error has the block's reason, author and expiry. See berth block list and berth member list.",
		"Remove the block with berth member unblock NAME. The process retries automatically and joins as a new incarnation."},
	{ReasonMemberFailed, codes.FailedPrecondition, false,
		"The servers passed a call of berth job to a member, which could not complete it, or did not respond in time.",
		"The error names the member and the cause, such as a database that is down, a row that cannot be loaded, " +
			"or a service that has no jobs for the kind.",
		"Fix that cause, and repeat the command. The member's log may have details."},
	{ReasonJobNotFound, codes.NotFound, false,
		"The key's row has no such job or message. It has finished, was canceled or dropped, or never existed. Nothing was changed.",
		"A message is stored in the row of its sender, and not of its receiver.",
		"berth job list KIND/KEY shows the key's jobs and messages with their tokens."},
	{ReasonIndexCompacted, codes.OutOfRange, false,
		"The state at the requested index, or the events after it, are no longer retained.",
		"Check the delay between two pages of a list, or the age of the index that a watch resumes from. " +
			"The error has the oldest available index.",
		"Restart the list from its first page, or restart the watch with --snapshot."},
	{ReasonTooStale, codes.Unavailable, true,
		"The server's state is older than the request allows, and it cannot reach a leader to confirm that the state is current. " +
			"Or the server has just started, and has yet to apply its log.",
		"The error has the age of the state. berth status shows the leader and the lag of each server.",
		"Use another server, or relax --max-staleness or --min-index."},
	{ReasonClusterMismatch, codes.FailedPrecondition, false,
		"The server belongs to a different cluster than the caller expects. " +
			"Either the cluster was restored or the address is wrong. Nothing was changed. " +
			"A member that gets this error stops all its activations.",
		"The error and berth status show the server's cluster ID. berth snapshot inspect shows the cluster ID of a file.",
		"If the cluster was restored, restart clients and members, because their state belongs to the old cluster. " +
			"Otherwise correct the address or --cluster."},
	{ReasonUnsupportedVersion, codes.FailedPrecondition, false,
		"A server's version, or the cluster's feature level, is too old for this request. " +
			"Or the caller is too old for the snapshot that it requests, or a member lacks the calls of berth job.",
		"berth status shows each server's version and the feature level.",
		"Upgrade what the error names: the servers, the caller, or a member and its library. If the error says so, then run berth upgrade finalize."},
	{ReasonUnauthenticated, codes.Unauthenticated, false,
		"The caller's credentials are missing or invalid.",
		"Check that the caller has a certificate from a CA that the server trusts.",
		"Provide valid credentials."},
	{ReasonPermissionDenied, codes.PermissionDenied, false,
		"The caller's certificate does not allow this call. Nothing was changed.",
		"The error names the caller and what it lacks. The server's audit log has the refusal too.",
		"Use a certificate that allows the call: berth certs NAME issues one, with --role for its role and --kinds for its kinds. " +
			"berth serve --grant gives a role to one from another CA."},
	{ReasonInvalidArgument, codes.InvalidArgument, false,
		"The request is invalid. Nothing was changed.", "The error names the rule that the request violates.", "Correct the request."},
	{ReasonCorrupt, codes.DataLoss, false,
		"Data is corrupt, or the states of two servers have diverged. The server has stopped serving.",
		"The server's log names the file and the problem.",
		"Keep the data directory for inspection, start a new server under a new name, and remove the old one with berth server remove."},
	{ReasonInternal, codes.Internal, false,
		"berth has a bug.", "Check the server's log.", "Report the bug and include the log."},
}

// Reasons returns descriptions of all reasons, in documentation order. The caller may modify the
// slice.
func Reasons() []ReasonInfo { return append([]ReasonInfo(nil), reasons...) }

// Info returns the description of r. ok is false if r is not a known reason.
func (r Reason) Info() (info ReasonInfo, ok bool) {
	for _, i := range reasons {
		if i.Reason == r {
			return i, true
		}
	}
	return ReasonInfo{}, false
}
