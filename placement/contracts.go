package placement

import "context"

// The contracts are the interfaces that a placement store offers to code that starts activations,
// such as the adapter of an actor framework. Package placement/placementtest has their conformance
// suite and an in-memory implementation. Package lookupclient/contract implements them on berth,
// and another store, such as etcd, can replace it. There are three interfaces because a store is
// useful without an activator, and the reverse.
//
// All methods are safe for concurrent use, including by several processes. If ctx is done, they
// return an error that wraps its cause. An error that wraps a sentinel of this package, an
// [*IdentityError] or a [*MemberError] means that nothing was changed. After any other error from a
// write, the outcome is unknown.
type (
	// Locker is the Lock contract. It grants the right to activate an identity.
	Locker interface {
		// TryAcquire acquires the right to activate id. It does not wait for the current holder,
		// and it does not require any member to exist. The lock ends when it is released or used,
		// or when it has gone unused for a time that the implementation chooses. That time is at
		// most [SpawnLockStaleMax], which bounds how long a crashed holder can block other callers.
		// A replicated store may start that time again when its leader changes.
		//
		// It returns [ErrNotGranted] if another caller holds the lock or an activation of id is
		// stored.
		TryAcquire(ctx context.Context, id Identity) (SpawnLock, error)
		// Release releases an unused lock. It is not an error if the lock has expired, never
		// existed or was already used; an activation that was stored with it remains. Release is
		// idempotent.
		Release(ctx context.Context, lock SpawnLock) error
	}

	// Storage is the Storage contract. It records which member runs which identity. Members need
	// not join or register: naming one is enough. The name of a removed member is never reused.
	Storage interface {
		// Load returns the stored activation of id, if there is one. It is linearizable: it
		// observes every Store and removal that completed before the call.
		Load(ctx context.Context, id Identity) (a StoredActivation, ok bool, err error)
		// Wait returns the stored activation of id. If there is none, it waits for the lock holder
		// to store one. ok is false if the lock is free and nothing is stored; the caller may then
		// try to acquire the lock.
		Wait(ctx context.Context, id Identity) (a StoredActivation, ok bool, err error)
		// Store atomically consumes the lock and stores the activation. At most one call succeeds
		// per lock. The lock may have been acquired by another process.
		//
		// It returns:
		//   - [ErrLockNotFound] if the lock has expired, was already used or never existed. The
		//     lock's ID may be any string.
		//   - [ErrMemberBarred] if the member was removed. The lock remains usable.
		//
		// After an unknown outcome, call Load: a second Store fails if the first one succeeded.
		Store(ctx context.Context, lock SpawnLock, a StoredActivation) error
		// Remove removes exactly the given activation. If a different activation of id is stored,
		// or none, it does nothing and returns nil. Remove is idempotent.
		Remove(ctx context.Context, id Identity, a StoredActivation) error
		// RemoveMember removes all activations of a member and bars it: Store rejects the member
		// for at least [MemberBarredMin]. An unknown member is barred too. RemoveMember is
		// idempotent.
		//
		// It need not be atomic: until it returns nil, Load may find some of the activations. After
		// an error, call it again.
		RemoveMember(ctx context.Context, member MemberID) error
	}

	// Activator is the Activation contract. It activates identities on members that the
	// implementation chooses.
	Activator interface {
		// Ensure activates id on an eligible member, or finds the existing activation, and returns
		// once the activation is running. It is idempotent and never starts a second activation. If
		// no member activates id, it returns [ErrNoHost], with the reason for each member that it
		// tried.
		Ensure(ctx context.Context, id Identity) (Activated, error)
		// End stops exactly the given activation, and returns once it has stopped and can no longer
		// be found. If it has already stopped or has been replaced, End does nothing and returns
		// nil. End is idempotent.
		End(ctx context.Context, a Activated) error
	}
)
