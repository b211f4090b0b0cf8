// Package admission decides which placements and lock requests the leader takes on, before it
// proposes anything. [Control] shares the leader between clients and keeps new identities away from
// saturated members. [Quota] limits the number of placements. A call that is
// refused here has changed nothing.
package admission
