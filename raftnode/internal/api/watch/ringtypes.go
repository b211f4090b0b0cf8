package watch

import (
	"maps"
	"slices"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/consensus/events"
)

// ringTypes returns the types of the ring events that can cause an API event of the filter's types.
// It is the inverse of [watcher.emit]: a watcher neither wakes for other events nor reads them.
func (f *watchFilter) ringTypes() (types events.Types) {
	include := func(t events.Type, causes ...apiv1.Event_Type) {
		if f.wantsAny(causes...) {
			types = types.With(t)
		}
	}
	for t, caused := range watchTypes {
		include(t, caused)
	}
	include(events.Placed, apiv1.Event_PLACED, apiv1.Event_MOVED, apiv1.Event_SETTLED)
	include(events.Removed, apiv1.Event_UNSETTLED, apiv1.Event_REMOVED)
	include(events.RemovalsCompleted, apiv1.Event_REMOVED)

	memberStates := slices.Collect(maps.Values(memberTypes))
	include(events.MemberChanged, memberStates...)
	include(events.MemberChanged, apiv1.Event_MEMBER_CORDONED, apiv1.Event_MEMBER_UNCORDONED)
	include(events.MemberEnded, memberStates...)
	include(events.MemberEnded, apiv1.Event_UNSETTLED, apiv1.Event_REMOVED) // of the member's placements
	return types
}
