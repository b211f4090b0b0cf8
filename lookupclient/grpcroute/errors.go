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
	// ErrOutcomeUnknown means that the router stopped waiting for an owner whose placement has
	// ended, or discarded a response that may not be the owner's. It is
	// [lookupclient.ErrOutcomeUnknown].
	ErrOutcomeUnknown = route.ErrOutcomeUnknown
	// ErrInvalid means that the identity or the routing metadata is invalid. It is
	// [lookupclient.ErrInvalid].
	ErrInvalid = route.ErrInvalid
	// ErrLoop means that calls have been nested [HopsMax] times.
	ErrLoop = route.ErrLoop
)

// HopsMax is how deeply calls may be nested. A call is counted if it uses its handler's context.
const HopsMax = route.HopsMax

// statusError is an error of the router.
type statusError struct {
	err  error
	code codes.Code
}

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }

// GRPCStatus lets package status, and a handler that returns the error, find its code. The
// message has no internal text, because such a handler sends it to its client.
func (e *statusError) GRPCStatus() *status.Status { return status.New(e.code, publicText(e.err)) }

func publicText(err error) string {
	return route.PublicText(err, lookupclient.ErrNoSuchIdentity, lookupclient.ErrBusy)
}

// isServerError reports whether a handler's result is its own failure, and not the caller's mistake.
func isServerError(err error) bool {
	switch status.Code(err) {
	case codes.Unknown, codes.DeadlineExceeded, codes.Unimplemented, codes.Internal, codes.Unavailable, codes.DataLoss:
		return err != errStreamEnded && !errors.Is(err, context.Canceled)
	}
	return false
}

// newNotHandledError returns the error of a call whose handler did not start.
func newNotHandledError(cause error) error {
	return &statusError{route.NotHandled(cause), codeOf(cause)}
}

// rejections are the reasons for which an owner rejects a call for good, by code.
var rejections = map[codes.Code]error{
	codes.ResourceExhausted: lookupclient.ErrBusy, codes.InvalidArgument: route.ErrInvalidRoute, codes.Aborted: ErrLoop,
	codes.NotFound: lookupclient.ErrNoSuchIdentity,
}

// codeOf returns the code for the reason why a call was not handled.
func codeOf(err error) codes.Code {
	switch {
	case errors.Is(err, lookupclient.ErrNoSuchIdentity):
		return codes.NotFound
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
