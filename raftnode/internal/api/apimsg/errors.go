package apimsg

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// OutcomeError converts the error of a proposal to an API error. It returns OUTCOME_UNKNOWN if and
// only if the proposal may have been applied.
func OutcomeError(err error) error {
	unknown, isUnknown := errors.AsType[*raftgroup.UnknownError](err)
	switch {
	case isUnknown:
		return Errorf(apiv1.ReasonOutcomeUnknown, nil, "outcome unknown: the change was proposed in term %d: %v", unknown.Term, unknown.Err)
	case errors.Is(err, raftgroup.ErrNotLeader):
		return Errorf(apiv1.ReasonNoLeader, nil, "this server is not the leader; nothing was changed")
	case errors.Is(err, raftgroup.ErrQueueFull):
		return Errorf(apiv1.ReasonOverloaded, nil, "%v; nothing was changed", err)
	case errors.Is(err, raftgroup.ErrClosed):
		return Errorf(apiv1.ReasonNoLeader, nil, "the server is stopping; nothing was changed")
	case errors.Is(err, context.DeadlineExceeded):
		return Errorf(apiv1.ReasonOverloaded, nil, "deadline exceeded before the change was proposed; nothing was changed")
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, "call canceled before the change was proposed; nothing was changed")
	}
	return AsStatus(err)
}

// PartialFailureError converts the error of a later step of a call whose earlier steps were, or may
// have been, applied. An error that promises "nothing was changed" would be wrong, so it becomes
// OUTCOME_UNKNOWN.
func PartialFailureError(err error) error {
	switch r, _, _ := apiv1.ReasonOf(err); r {
	case apiv1.ReasonNoLeader, apiv1.ReasonOverloaded, "":
		return Errorf(apiv1.ReasonOutcomeUnknown, nil,
			"outcome unknown: the request may have been partly applied before a later step failed: %s",
			status.Convert(err).Message())
	}
	return err
}

// VerdictError converts a rejection by the state machine to an API error. It returns nil if the
// command succeeded.
func VerdictError(id placement.Identity, r *fsm.Result) error {
	switch r.Verdict {
	case placement.Done, placement.Already:
		return nil
	case placement.Unsettled:
		return Unsettled(id, r.Entry, "", time.Time{}, "its removal is not yet visible on all servers")
	case placement.NotPlaced:
		return NotPlaced(id)
	case placement.EpochMismatch, placement.NotOwner:
		return EpochMismatch(id, r)
	case placement.MemberGone:
		return Errorf(apiv1.ReasonMemberExpired, nil, "the incarnation has ended")
	case placement.Forgotten:
		return Errorf(apiv1.ReasonOutcomeUnknown, map[string]string{rpcinfo.ForgottenKey: "true"},
			"outcome of the first attempt is unknown: its result is no longer retained; this retry was not applied")
	case placement.Late:
		return Errorf(apiv1.ReasonOverloaded, map[string]string{apiv1.LateKey: strconv.FormatUint(r.Index, 10)},
			"the call was delayed for too long to be deduplicated: "+
				"the result of another attempt may no longer be retained; nothing was changed")
	case placement.RequestReused:
		return Errorf(apiv1.ReasonInvalidArgument, nil, "the request ID was already used for a different request")
	case placement.LimitReached:
		return Errorf(apiv1.ReasonLimitReached, nil,
			"a cluster table is full: the limits are %d members, %d kinds, %d blocks and %d moves in progress",
			fsm.MembersMax, snapshot.KindsMax, snapshot.BlocksMax, snapshot.MovesMax)
	case placement.UnknownStrategy:
		return UnknownStrategy("named in the request")
	case placement.Blocked:
		return Errorf(apiv1.ReasonIdentityBlocked, IdentityData(id), "%v is blocked", id)
	case placement.Barred:
		return Errorf(apiv1.ReasonMemberBlocked, nil, "the member is blocked")
	case placement.LevelNotReached:
		return Errorf(apiv1.ReasonUnsupportedVersion, nil, "not all servers support this operation yet: finish upgrading the servers")
	case placement.WrongTerm:
		return OutcomeError(raftgroup.ErrNotLeader)
	}
	return Errorf(apiv1.ReasonInternal, nil, "unexpected verdict from the state machine: %v", r.Verdict)
}

// UnknownStrategy returns the error for a strategy that the cluster does not have.
func UnknownStrategy(name string) error {
	return Invalid("unknown strategy %.80s: must be supported by all servers and one of %s",
		name, strings.Join(placement.StrategyNames(), ", "))
}

// MemberUnknown returns MEMBER_UNKNOWN.
func MemberUnknown(name string) error {
	return Errorf(apiv1.ReasonMemberUnknown, map[string]string{"member": name}, "unknown member %.80q", name)
}

// NotPlaced returns NOT_PLACED.
func NotPlaced(id placement.Identity) error {
	return Errorf(apiv1.ReasonNotPlaced, IdentityData(id), "%s", notPlacedMessage(id))
}

// NotPlacedItem returns the [ItemError] of [NotPlaced], without the cost of a status in between.
func NotPlacedItem(id placement.Identity) *apiv1.Error {
	return fitItem(&apiv1.Error{Reason: string(apiv1.ReasonNotPlaced)}, notPlacedMessage(id), IdentityData(id))
}

func notPlacedMessage(id placement.Identity) string { return id.String() + " is not placed" }

// EpochMismatch returns EPOCH_MISMATCH, with the placement in r.
func EpochMismatch(id placement.Identity, r *fsm.Result) error {
	data := IdentityData(id)
	if r.Entry.Epoch == 0 {
		return Errorf(apiv1.ReasonEpochMismatch, data, "%v is always-on and between two owners, so no epoch matches", id)
	}
	data["epoch"] = strconv.FormatUint(uint64(r.Entry.Epoch), 10)
	if r.Owner != nil {
		data["member"] = string(r.Owner.ID)
	}
	return Errorf(apiv1.ReasonEpochMismatch, data, "%v is now placed under epoch %d", id, r.Entry.Epoch)
}

// Unsettled returns the error for an identity that has no settled owner. The metadata names the
// chosen member and the time of that choice, if they are known. The error always has a retry hint.
func Unsettled(id placement.Identity, e placement.Entry, member placement.MemberID, since time.Time, why string) error {
	data := IdentityData(id)
	if member != "" {
		data["member"] = string(member)
	}
	if !since.IsZero() {
		data["since"] = since.UTC().Format(time.RFC3339Nano)
	}
	if e.Epoch != 0 {
		data["epoch"] = strconv.FormatUint(uint64(e.Epoch), 10)
	}
	return Errorf(apiv1.ReasonUnsettled, data, "%v has no settled owner: %s", id, why)
}

// IdentityData returns the error metadata that names an identity.
func IdentityData(id placement.Identity) map[string]string {
	return map[string]string{"kind": id.Kind, "key": id.Key}
}

// AsStatus converts any error to a gRPC status error.
func AsStatus(err error) error {
	if err == nil {
		return nil
	}
	if r, _, _ := apiv1.ReasonOf(err); r != "" {
		return err
	}
	if s, ok := status.FromError(err); ok {
		return s.Err()
	}
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	case errors.Is(err, raftgroup.ErrNotLeader), errors.Is(err, raftgroup.ErrClosed):
		return OutcomeError(err)
	}
	return Errorf(apiv1.ReasonInternal, nil, "%v", err)
}

// Invalid returns an INVALID_ARGUMENT error.
func Invalid(format string, args ...any) error {
	return Errorf(apiv1.ReasonInvalidArgument, nil, format, args...)
}

// IdentityOf validates the kind and key of a request.
func IdentityOf(kind, key string) (placement.Identity, error) {
	id := placement.Identity{Kind: kind, Key: key}
	if err := id.Validate(); err != nil {
		if ie, ok := errors.AsType[*placement.IdentityError](err); ok {
			return id, Errorf(apiv1.ReasonInvalidArgument, map[string]string{"rule": ie.Rule}, "%v", err)
		}
		return id, Invalid("%v", err)
	}
	return id, nil
}

// IgnoreEOF returns nil if err is the normal end of a stream.
func IgnoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
