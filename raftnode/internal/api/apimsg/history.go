package apimsg

import (
	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// PlacementEvent converts an event of an identity's history.
func PlacementEvent(e *events.Event) *apiv1.PlacementEvent {
	out := &apiv1.PlacementEvent{}
	SetUntimedEvent(out, e)
	out.Time = Timestamp(e.Time)
	return out
}

// SetUntimedEvent is like [PlacementEvent], but overwrites out and omits the time, to save allocations.
func SetUntimedEvent(out *apiv1.PlacementEvent, e *events.Event) {
	*out = apiv1.PlacementEvent{
		Index: e.Index, Type: eventType(e.Type), Kind: e.Identity.Kind, Key: e.Identity.Key,
		Member: string(e.Member), Incarnation: uint64(e.Incarnation), Epoch: uint64(e.Epoch), Cause: e.Cause.String(), Caller: e.Caller,
		Reason: e.Stop.String(),
	}
	if e.Request != (snapshot.RequestID{}) {
		out.RequestId = ulid.ULID(e.Request).String()
	}
	switch e.Type {
	case events.Placed:
		out.Reason = e.Reason.String()
	case events.Failed:
		out.Failure = e.Failure.String()
	case events.Removed:
		if e.Failure != (placement.Failure{}) {
			out.Failure = e.Failure.String()
		}
	}
}

func eventType(t events.Type) apiv1.PlacementEvent_Type {
	switch t {
	case events.Placed:
		return apiv1.PlacementEvent_PLACED
	case events.Settled:
		return apiv1.PlacementEvent_SETTLED
	case events.Failed:
		return apiv1.PlacementEvent_FAILED
	case events.Stopping:
		return apiv1.PlacementEvent_STOPPING
	case events.Removed:
		return apiv1.PlacementEvent_REMOVED
	}
	return apiv1.PlacementEvent_UNSPECIFIED
}
