// Package leaseclock ends the lease of a member or a lock session by the local clock, without any
// message from the cluster. A [Lease] holds the expiry, a [Poller] enforces it, and a [Scope] is the
// lifetime of an activation or a lock within the lease. All three are safe for concurrent use.
//
// Invariant: a lease that has ended is never revived.
package leaseclock
