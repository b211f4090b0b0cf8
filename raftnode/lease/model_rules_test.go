package lease

// rule is a protocol rule, or part of one, that the model check can disable. Rules that this
// package enforces are disabled by patching its source: see edits.
type rule uint64

// The rules of read leases.
const (
	fromSend      rule = 1 << iota // H1: a lease starts when the request is sent, not when the grant arrives
	otherNonce                     // H2: only the response to the outstanding request is accepted
	pulseCommit                    // S2: a grant needs a committed leadership check
	pulseSound                     // S2: ... not heartbeat responses, which may predate the request
	pulseTerm                      // S2: ... in the tenure's term, not in any term that this server leads
	pulseAfter                     // S2: ... proposed after the request was received
	startFirst                     // S1: a tenure begins with its Start entry, not with the election
	startClean                     // S1: ... with empty tables
	wait                           // S3: a tenure waits for the leases of previous tenures
	waitStretched                  // S3: ... plus the clock-drift margin
	waitLongest                    // S3: ... for the longest that may still be valid, not its own length
	waitLowered                    // S3: ... and lowers the replicated length only after that wait
	recordStretch                  // S4: a record includes the clock-drift margin
	recordFirst                    // S4: ... and exists before the grant is sent
	floorIndex                     // S4: a new holder's floor is the leader's published index
	floorBarrier                   // S4: ... and at least the barrier, if that index is stale
	lowByAck                       // S5: only acknowledgements raise a live record's Low
	incarnations                   // S5: ... from the same incarnation
	ackPublished                   // H4: a holder only acknowledges what it has published
	barrierLows                    // S6: the barrier does not pass a live record's Low
	barrierOwn                     // S6: ... or the leader's published index
	barrierTerm                    // S6: ... and only advances in the tenure's term
	reveal                         // S7: a removal is acknowledged after the barrier has passed it
	mask                           // F3: until then, other responses report it as unsettled
	placeBarrier                   // F3: a Place is rejected on a tombstone above the batch's barrier
	absentByCheck                  // S8: "absent" is never served under a lease
	ownFloor                       // S8: the floor of the leader's own lease is its Start entry
	readLoaded                     // H3: the floor is compared with the index of the state that is served
	readClock                      // H3: the clock is read after the request arrived
)

// The rules of member leases.
const (
	keepFromSend   rule = 1 << (iota + 32) // M2: a lease starts when the keepalive is sent
	keepCheck                              // M2: a keepalive is accepted after a leadership check
	keepCheckAfter                         // M2: ... proposed after the keepalive was received
	keepNonce                              // M2: only the response to the outstanding keepalive is accepted
	keepAlive                              // M3: a member that is not alive is rejected
	keepMark                               // M4: a member that is marked to expire is rejected
	fullTTL                                // M4: a new tenure gives every member a full lease
	longestTTL                             // M4: ... of the longest TTL that may be in effect, not its own
	loweredTTL                             // M4: ... and lowers the replicated TTL only after that wait
	stretchedTTL                           // M4: ... plus the clock-drift margin
	fence                                  // F1: an Expire only applies in the term that it was built for
	membersStart                           // S1: a tenure begins with its Start entry
	// M5: the response to a Confirm only applies to the incarnation that sent it
	confirmOwn
	rejoinDrops // M1: a member that rejoins drops its activations
	stopFirst   // M6: an activation stops before it is released
	ownerOnly   // F5: only the owner's release or end removes a settled placement
)

// switched is the set of disabled rules.
var switched rule

func off(r rule) bool { return switched&r != 0 }

// pick returns a if the rule is disabled, and b otherwise.
func pick[T any](r rule, a, b T) T {
	if off(r) {
		return a
	}
	return b
}
