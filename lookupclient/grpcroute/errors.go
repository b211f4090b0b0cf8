package grpcroute

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// Errors to test for with [errors.Is]. The errors that wrap them also have a gRPC status.
var (
	// ErrNotHandled means that no handler started, so the call is safe to make again. Any other
	// error is gRPC's or the handler's, and the call may have been handled.
	ErrNotHandled = route.ErrNotHandled
	// ErrInvalid means that the identity or the routing metadata is invalid.
	ErrInvalid = route.ErrInvalid
	// ErrLoop means that calls have been nested [HopsMax] times.
	ErrLoop = route.ErrLoop
)

// HopsMax is how deeply calls may be nested. A call is counted if it uses its handler's context.
const HopsMax = route.HopsMax

// notHandledError is the error of a call whose handler did not start.
type notHandledError struct{ cause error }

func (e *notHandledError) Error() string   { return ErrNotHandled.Error() + ": " + e.cause.Error() }
func (e *notHandledError) Unwrap() []error { return []error{ErrNotHandled, e.cause} }

// GRPCStatus lets package status, and a handler that returns the error, find its code.
func (e *notHandledError) GRPCStatus() *status.Status { return status.New(codeOf(e.cause), e.Error()) }

// codeOf returns the code for the reason why a call was not handled.
func codeOf(err error) codes.Code {
	switch {
	case errors.Is(err, ErrInvalid):
		return codes.InvalidArgument
	case errors.Is(err, ErrLoop):
		return codes.Aborted
	case errors.Is(err, lookupclient.ErrBusy):
		return codes.ResourceExhausted
	case errors.Is(err, context.Canceled):
		return codes.Canceled
	case errors.Is(err, context.DeadlineExceeded):
		return codes.DeadlineExceeded
	case errors.Is(err, lookupclient.ErrGone):
		return codes.Unavailable
	}
	if errors.As(err, new(*lookupclient.Error)) {
		return codes.Unavailable // the cluster's code would read as the application's
	}
	if s, ok := status.FromError(err); ok {
		return s.Code()
	}
	return codes.FailedPrecondition
}
