package fsm

import (
	"errors"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// This file defines the session and lock commands and their encoding.

// OpenSession opens a session, whose ID is the command's epoch.
//
// Verdicts: Done with Result.Session, LimitReached.
type OpenSession struct {
	// Session describes the session. ID and Caller are ignored.
	Session placement.Session
}

// CloseSession ends a session whose holder has reported stopping all work that its locks protect.
// The locks are released immediately.
//
// Verdicts: Done, SessionGone.
type CloseSession struct{ Session placement.SessionID }

// ExpireSession ends a session that did not renew its lease. The leader proposes it according to
// the rules of package lease. The locks that it held stay unavailable for their lock-delay.
//
// Verdicts: Done, SessionGone.
type ExpireSession struct{ Session placement.SessionID }

// AcquireLock requests a lock for a session. The claim is granted immediately or joins the end of
// the queue. A session has at most one claim per lock, and a repeated request returns that claim.
//
// The claim's token is the epoch of this command, not of the one that grants it, because one
// release may grant more claims than an entry has epochs. Claims are granted in token order, so the
// tokens of successive holders still increase.
//
// Verdicts:
//   - Done with Result.Token, and Result.Queued if the claim is waiting.
//   - Already with the same fields for the existing claim.
//   - LockHeld, SessionGone, LockMismatch, LockLost, LimitReached.
type AcquireLock struct {
	Name    string
	Session placement.SessionID
	Mode    placement.LockMode
	// Permits is the size of the semaphore, if Mode is LockPermit. All its claims must agree on it.
	Permits uint32
	// Wait queues the claim if the lock is not available. Without it, the verdict is then LockHeld.
	Wait bool
	// Delay and Patience set the fields of the same names in [placement.Claim].
	Delay, Patience time.Duration
}

// ReleaseLock removes a session's claim, whether it is held, queued or broken. A zero Token matches
// any claim of the session. With WaitingAlone, only a queued claim is removed.
//
// Verdicts: Done, LockNotFound, NotHolder, or LockGranted if WaitingAlone is set and the claim
// holds the lock.
type ReleaseLock struct {
	Name         string
	Session      placement.SessionID
	Token        placement.Epoch
	WaitingAlone bool
	// Cancels is the request ID of an AcquireLock that may still be in flight, or zero. That
	// request is not applied after this command, whatever this command's verdict.
	Cancels snapshot.RequestID
}

// BreakLock force-releases a holder's claim, or removes a queued claim. A zero Token selects all
// holders. A broken holder continues to block other claims until its session releases the lock, or
// until every lease that it may rely on has expired and its lock-delay has elapsed.
//
// Verdicts: Done, Already if the claim was already lost, LockNotFound, NotHolder.
type BreakLock struct {
	Name  string
	Token placement.Epoch
}

// EndLockDelay removes a lost claim. The leader proposes it when the claim's delay has elapsed.
//
// Verdicts: Done, LockNotFound, NotHolder, or LockGranted if the claim is not lost.
type EndLockDelay struct {
	Name  string
	Token placement.Epoch
}

// Validate checks the session's description.
func (c *OpenSession) Validate() error { return c.Session.Validate() }

func validateSession(id placement.SessionID) error {
	if id == 0 {
		return errors.New("the session is zero")
	}
	return nil
}

// Validate checks that the session is set.
func (c *CloseSession) Validate() error { return validateSession(c.Session) }

// Validate checks that the session is set.
func (c *ExpireSession) Validate() error { return validateSession(c.Session) }

// Validate checks the name and the claim's parameters, and that the session is set.
func (c *AcquireLock) Validate() error {
	if err := placement.ValidateLockName(c.Name); err != nil {
		return err
	}
	claim := placement.Claim{Mode: c.Mode, Delay: c.Delay, Patience: c.Patience}
	if err := claim.Validate(c.Permits); err != nil {
		return err
	}
	return validateSession(c.Session)
}

// Validate checks the name, and that the session is set.
func (c *ReleaseLock) Validate() error {
	if err := placement.ValidateLockName(c.Name); err != nil {
		return err
	}
	return validateSession(c.Session)
}

// Validate checks the name.
func (c *BreakLock) Validate() error { return placement.ValidateLockName(c.Name) }

// Validate checks the name, and that the token is set.
func (c *EndLockDelay) Validate() error {
	if c.Token == 0 {
		return errors.New("the token is zero")
	}
	return placement.ValidateLockName(c.Name)
}

func (*OpenSession) op() op   { return opOpenSession }
func (*CloseSession) op() op  { return opCloseSession }
func (*ExpireSession) op() op { return opExpireSession }
func (*AcquireLock) op() op   { return opAcquireLock }
func (*ReleaseLock) op() op   { return opReleaseLock }
func (*BreakLock) op() op     { return opBreakLock }
func (*EndLockDelay) op() op  { return opEndLockDelay }

func (c *OpenSession) append(b []byte) []byte {
	b = appendText(appendUint(b, 1, uint64(c.Session.TTL)), 2, c.Session.Holder)
	return appendText(b, 3, c.Session.Owner)
}

func (c *CloseSession) append(b []byte) []byte  { return appendFixed(b, 1, uint64(c.Session)) }
func (c *ExpireSession) append(b []byte) []byte { return appendFixed(b, 1, uint64(c.Session)) }

func (c *AcquireLock) append(b []byte) []byte {
	b = appendFixed(appendText(b, 1, c.Name), 2, uint64(c.Session))
	b = appendUint(appendUint(b, 3, uint64(c.Mode)), 4, uint64(c.Permits))
	b = appendBool(b, 5, c.Wait)
	return appendUint(appendUint(b, 6, uint64(c.Delay)), 7, uint64(c.Patience))
}

func (c *ReleaseLock) append(b []byte) []byte {
	b = appendFixed(appendText(b, 1, c.Name), 2, uint64(c.Session))
	b = appendBool(appendFixed(b, 3, uint64(c.Token)), 4, c.WaitingAlone)
	if c.Cancels == (snapshot.RequestID{}) {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, 5, protowire.BytesType), c.Cancels[:])
}

func (c *BreakLock) append(b []byte) []byte {
	return appendFixed(appendText(b, 1, c.Name), 2, uint64(c.Token))
}

func (c *EndLockDelay) append(b []byte) []byte {
	return appendFixed(appendText(b, 1, c.Name), 2, uint64(c.Token))
}

// duration decodes nanoseconds. It clamps on overflow, so a value that is too large stays invalid.
func (f *field) duration() time.Duration { return time.Duration(min(f.value, 1<<63-1)) }

func decodeOpenSession(b []byte) (c OpenSession, err error) {
	err = forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.VarintType):
			c.Session.TTL = f.duration()
		case f.is(2, protowire.BytesType):
			c.Session.Holder = string(f.bytes)
		case f.is(3, protowire.BytesType):
			c.Session.Owner = string(f.bytes)
		default:
			return f.unknown("an OpenSession")
		}
		return nil
	})
	return c, err
}

// decodeSession decodes the body of CloseSession or ExpireSession.
func decodeSession(b []byte) (id placement.SessionID, err error) {
	err = forEachField(b, func(f *field) error {
		if !f.is(1, protowire.Fixed64Type) {
			return f.unknown("a command about a session")
		}
		id = placement.SessionID(f.value)
		return nil
	})
	return id, err
}

// decodeAcquireLock decodes the body of AcquireLock. The name aliases the log entry.
func decodeAcquireLock(b []byte) (c AcquireLock, err error) {
	var f field
	for len(b) > 0 {
		if b, err = f.decode(b); err != nil {
			return c, err
		}
		switch {
		case f.is(1, protowire.BytesType):
			c.Name = f.text()
		case f.is(2, protowire.Fixed64Type):
			c.Session = placement.SessionID(f.value)
		case f.is(3, protowire.VarintType):
			c.Mode = placement.LockMode(min(f.value, 255)) // clamped, but still invalid
		case f.is(4, protowire.VarintType):
			c.Permits = uint32(min(f.value, 1<<32-1))
		case f.is(5, protowire.VarintType):
			c.Wait = f.value != 0
		case f.is(6, protowire.VarintType):
			c.Delay = f.duration()
		case f.is(7, protowire.VarintType):
			c.Patience = f.duration()
		default:
			return c, f.unknown("an AcquireLock")
		}
	}
	return c, nil
}

// decodeReleaseLock decodes the body of ReleaseLock. The name aliases the log entry.
func decodeReleaseLock(b []byte) (c ReleaseLock, err error) {
	var f field
	for len(b) > 0 {
		if b, err = f.decode(b); err != nil {
			return c, err
		}
		switch {
		case f.is(1, protowire.BytesType):
			c.Name = f.text()
		case f.is(2, protowire.Fixed64Type):
			c.Session = placement.SessionID(f.value)
		case f.is(3, protowire.Fixed64Type):
			c.Token = placement.Epoch(f.value)
		case f.is(4, protowire.VarintType):
			c.WaitingAlone = f.value != 0
		case f.is(5, protowire.BytesType):
			if err := f.request(&c.Cancels); err != nil {
				return c, err
			}
		default:
			return c, f.unknown("a ReleaseLock")
		}
	}
	return c, nil
}

// decodeLockToken decodes the body of BreakLock or EndLockDelay. The name aliases the log entry.
func decodeLockToken(b []byte) (name string, token placement.Epoch, err error) {
	err = forEachField(b, func(f *field) error {
		switch {
		case f.is(1, protowire.BytesType):
			name = f.text()
		case f.is(2, protowire.Fixed64Type):
			token = placement.Epoch(f.value)
		default:
			return f.unknown("a command about a lock")
		}
		return nil
	})
	return name, token, err
}
