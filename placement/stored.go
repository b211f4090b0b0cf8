package placement

import "time"

const (
	// RefBytesMax is the maximum length of StoredActivation.Ref, in bytes.
	RefBytesMax = 255
	// SpawnLockStaleMax is the maximum lifetime of an unused [SpawnLock]. It is short because
	// requests for the identity wait for the lock.
	SpawnLockStaleMax = 10 * time.Second
	// MemberBarredMin is the minimum time for which a removed member is barred. A process that
	// stores activations for it may not know of the removal yet. Names are never reused, so a
	// longer time is harmless.
	MemberBarredMin = 5 * time.Minute
)

// SpawnLock is the right to activate one identity, once.
type SpawnLock struct {
	// ID identifies the lock. It is opaque and can be passed to another process.
	ID string
	// Identity is the identity that may be activated.
	Identity Identity
}

// StoredActivation is an activation as a [Storage] records it.
type StoredActivation struct {
	// Member is the member that runs the activation.
	Member MemberID
	// Ref addresses the activation on that member, for example by PID. It is 1 to [RefBytesMax]
	// bytes of UTF-8 without control characters.
	Ref string
}

// Validate returns a [*MemberError] for the first rule that a violates, or nil.
func (a StoredActivation) Validate() error {
	if err := a.Member.Validate(); err != nil {
		return err
	}
	if rule := textRule("the reference", a.Ref, RefBytesMax); rule != "" {
		return &MemberError{string(a.Member), "ref", rule}
	}
	return nil
}

// Activated is an activation returned by [Activator.Ensure].
type Activated struct {
	Identity Identity
	// Member is the member that runs the activation, and Address is that member's address.
	Member  MemberID
	Address string
	// Epoch is the fencing token. It is larger than that of every earlier activation of the
	// identity.
	Epoch Epoch
}
