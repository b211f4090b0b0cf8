package placement

import (
	"errors"
	"fmt"
)

// Sentinel errors of [Locker], [Storage] and [Activator], for use with errors.Is. Each means that
// nothing was changed.
var (
	// ErrNotGranted means that another caller holds the lock, or the identity is already activated.
	ErrNotGranted = errors.New("lock not granted")
	// ErrLockNotFound means that the lock has expired, was already used or never existed.
	ErrLockNotFound = errors.New("no such lock")
	// ErrMemberBarred means that the member was removed.
	ErrMemberBarred = errors.New("member was removed")
	// ErrNoHost means that no member could activate the identity.
	ErrNoHost = errors.New("no member can activate the identity")
)

// IdentityError reports an invalid identity.
type IdentityError struct {
	// Text is the input. It is untrusted: quote it before it reaches a terminal.
	Text string
	// Rule describes the violated rule, in lower case and without a final period.
	Rule string
}

// Error returns the quoted input, truncated to 80 bytes, and the rule.
func (e *IdentityError) Error() string { return fmt.Sprintf("identity %s: %s", quoted(e.Text), e.Rule) }

// MemberError reports an invalid member description.
type MemberError struct {
	// Member is the member's name as given. It is untrusted.
	Member string
	// Field is the name of the invalid field, in lower case.
	Field string
	// Rule describes the violated rule, in lower case and without a final period.
	Rule string
}

// Error returns the member, the field and the rule.
func (e *MemberError) Error() string {
	return fmt.Sprintf("member %s: %s: %s", quoted(e.Member), e.Field, e.Rule)
}

// KindError reports invalid kind settings.
type KindError struct {
	// Field is the name of the invalid setting, in lower case.
	Field string
	// Rule describes the violated rule, in lower case and without a final period.
	Rule string
}

// Error returns the setting and the rule.
func (e *KindError) Error() string { return e.Field + ": " + e.Rule }

// SessionError reports an invalid session description.
type SessionError struct {
	// Field is the name of the invalid field, in lower case.
	Field string
	// Rule describes the violated rule, in lower case and without a final period.
	Rule string
}

// Error returns the field and the rule.
func (e *SessionError) Error() string { return "session: " + e.Field + ": " + e.Rule }

// LockError reports an invalid lock name or claim.
type LockError struct {
	// Field is the name of the invalid field, in lower case.
	Field string
	// Rule describes the violated rule, in lower case and without a final period.
	Rule string
}

// Error returns the field and the rule.
func (e *LockError) Error() string { return "lock: " + e.Field + ": " + e.Rule }

func quoted(s string) string {
	const shown = 80
	if len(s) > shown {
		return fmt.Sprintf("%q…", s[:shown])
	}
	return fmt.Sprintf("%q", s)
}
