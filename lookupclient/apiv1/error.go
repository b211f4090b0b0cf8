package apiv1

import (
	"errors"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
)

// Status returns an API error with a reason, a message and machine-readable metadata. retry is how
// long the caller should wait before retrying; zero omits that hint.
func Status(r Reason, message string, metadata map[string]string, retry time.Duration) *status.Status {
	info, ok := r.Info()
	if !ok {
		info.Code = codes.Internal
	}
	s := status.New(info.Code, message)
	detail := &errdetails.ErrorInfo{Reason: string(r), Domain: ErrorDomain, Metadata: metadata}
	with, err := s.WithDetails(detail)
	if retry > 0 {
		with, err = s.WithDetails(detail, &errdetails.RetryInfo{RetryDelay: durationpb.New(retry)})
	}
	if err != nil { // fails only if the code is OK
		return s
	}
	return with
}

// ReasonOf returns the reason, metadata and retry delay of an API error. The reason is empty if err
// has none.
func ReasonOf(err error) (r Reason, metadata map[string]string, retry time.Duration) {
	var holder interface{ GRPCStatus() *status.Status }
	if !errors.As(err, &holder) {
		return "", nil, 0
	}
	for _, d := range holder.GRPCStatus().Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			if d.Domain == ErrorDomain {
				r, metadata = Reason(d.Reason), d.Metadata
			}
		case *errdetails.RetryInfo:
			retry = d.RetryDelay.AsDuration()
		}
	}
	return r, metadata, retry
}

// HidesOutcome reports whether a write that was sent and failed with err may have been applied,
// although err does not say so. That is true of an error without a reason: it comes from gRPC or a
// proxy, which can fail a call after the server has applied it. The exceptions are the codes that
// reject a call before it runs: Unimplemented, Unauthenticated and PermissionDenied.
func HidesOutcome(err error) bool {
	switch status.Code(err) {
	case codes.OK, codes.Unimplemented, codes.Unauthenticated, codes.PermissionDenied:
		return false
	}
	reason, _, _ := ReasonOf(err)
	return reason == ""
}
