package route

import (
	"errors"
	"fmt"
)

// The public packages export and document these errors. Those of the same name are one value.
var (
	ErrNotHandled     = errors.New("the request was not handled")
	ErrOutcomeUnknown = errors.New("outcome unknown")
	ErrLoop           = fmt.Errorf("routing loop: more than %d hops", HopsMax)
	ErrInvalid        = errors.New("invalid argument")
)

// ErrInvalidRoute is [ErrInvalid] for an identity or a routing header.
var ErrInvalidRoute error = invalidRouteError{}

type invalidRouteError struct{}

func (invalidRouteError) Error() string { return "invalid route" }
func (invalidRouteError) Unwrap() error { return ErrInvalid }

// NotHandled returns the error of a request whose handler did not start. It matches ErrNotHandled
// and its cause, but never ErrOutcomeUnknown: that may be the outcome of placing the identity.
func NotHandled(cause error) error { return notHandledError{cause} }

type notHandledError struct{ cause error }

func (e notHandledError) Error() string      { return ErrNotHandled.Error() + ": " + e.cause.Error() }
func (e notHandledError) As(target any) bool { return errors.As(e.cause, target) }
func (e notHandledError) Is(target error) bool {
	return target == ErrNotHandled || (target != ErrOutcomeUnknown && errors.Is(e.cause, target))
}

// OutcomeUnknown returns the error of a request that may have reached the owner.
func OutcomeUnknown(t Target, cause error) error {
	return fmt.Errorf("%w: the request may have been handled: %v on %s: %w", ErrOutcomeUnknown, t.Identity, t.Member, cause)
}

// ErrHandlerFailed is what a router returns to Member.Do if the response reports a server error.
var ErrHandlerFailed = errors.New("the handler responded with a server error")

// PublicText describes a routing error to a client. The error's own text may name members,
// addresses, and whatever Activate has returned. Of its causes, only the given ones are named.
func PublicText(err error, causes ...error) string {
	if errors.Is(err, ErrOutcomeUnknown) {
		return "outcome unknown: the request may have been handled"
	}
	for _, cause := range append(causes, ErrInvalidRoute, ErrLoop) {
		if errors.Is(err, cause) {
			return NotHandled(cause).Error()
		}
	}
	return ErrNotHandled.Error()
}
