package placement

import (
	"fmt"
	"time"
)

// Limits on sessions.
const (
	// SessionTTLMin is the minimum TTL. A failover, during which no lease is renewed, takes about a
	// second, and a session must outlast a round trip to the leader.
	SessionTTLMin = time.Second
	// SessionTTLMax is the maximum TTL. It bounds how long the locks of a dead holder stay held.
	SessionTTLMax = 5 * time.Minute
	// SessionHolderBytesMax is the maximum length of Session.Holder, in bytes.
	SessionHolderBytesMax = 128
	// SessionOwnerBytesMax is the maximum length of Session.Owner, in bytes.
	SessionOwnerBytesMax = 255
)

// A SessionID identifies a session. It is the epoch of the command that opened the session; zero
// means none.
type SessionID uint64

// Session is a lease that locks depend on. It is immutable once opened.
type Session struct {
	// ID identifies the session.
	ID SessionID
	// TTL is how long the lease lasts after each keepalive, [SessionTTLMin] to [SessionTTLMax].
	// Every leader grants exactly this duration, so the TTL alone determines when the session
	// expires.
	TTL time.Duration
	// Holder is a human-readable name for the holder: 1 to [SessionHolderBytesMax] bytes of UTF-8
	// without control characters. It need not be unique.
	Holder string
	// Owner optionally describes the process that opened the session: at most
	// [SessionOwnerBytesMax] bytes of UTF-8 without control characters.
	Owner string
	// Caller is the authenticated caller that opened the session, and the only one that may use it.
	// It is empty if the session belongs to no caller. See [MayUse].
	Caller string
}

// Validate returns a [*SessionError] for the first rule that s violates, or nil. ID is not checked.
func (s *Session) Validate() error {
	if s.TTL < SessionTTLMin || s.TTL > SessionTTLMax {
		return &SessionError{"ttl", fmt.Sprintf("%v: %v to %v is allowed", s.TTL, SessionTTLMin, SessionTTLMax)}
	}
	if rule := textRule("the name", s.Holder, SessionHolderBytesMax); rule != "" {
		return &SessionError{"holder", rule}
	}
	if err := ValidateText(s.Caller, CallerBytesMax); err != nil {
		return &SessionError{"caller", err.Error()}
	}
	if s.Owner == "" {
		return nil
	}
	if rule := textRule("the text", s.Owner, SessionOwnerBytesMax); rule != "" {
		return &SessionError{"owner", rule}
	}
	return nil
}
