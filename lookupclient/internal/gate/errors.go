package gate

import (
	"errors"
	"fmt"

	"github.com/berth/berth/placement"
)

// Package lookupclient exports and documents these errors.
var (
	ErrGone           = errors.New("the owner is gone")
	ErrBusy           = errors.New("the activation is busy")
	ErrDeadlock       = fmt.Errorf("%w: identities call each other in a cycle", ErrBusy)
	ErrHandlerTimeout = errors.New("a handler did not return in time")
)

// errIdleSender is why a delivery does not start. Deliveries that overlap could otherwise keep their sender active.
var errIdleSender = errors.New("the sender is idle, and stops after its running deliveries")

// GoneError returns the error of a request that a member cannot serve.
func GoneError(member placement.MemberID, id placement.Identity, cause error) error {
	return fmt.Errorf("%w: %v on %s: %w", ErrGone, id, member, cause)
}
