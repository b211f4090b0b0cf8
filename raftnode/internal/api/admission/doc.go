// Package admission decides which placements and lock requests the leader takes on, before it
// proposes anything. [Control] shares the leader between clients and keeps new identities away from
// saturated members. [Quota] limits the number of placements. A call that is
// refused here has changed nothing.
//
// A call waits for admission for at most half of its remaining time. If too many identities are
// waiting, clients that already have a call waiting are rejected immediately.
//
// Each admitted identity counts toward its member's wait immediately, but the leader needs 100 to
// 200ms to notice that an idle member is slow. It rejects a new identity if the wait of every
// eligible member exceeds half of the confirmation timeout, or a quarter for a heavy client.
package admission
