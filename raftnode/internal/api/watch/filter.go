package watch

import (
	"strings"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
)

// eventTypeMax is the highest event type.
const eventTypeMax = apiv1.Event_LEADER_CHANGED

// watchFilter selects the events that a watcher receives.
type watchFilter struct {
	kind, prefix string
	member       placement.MemberID
	types        [eventTypeMax + 1]bool
	caller       access.Caller // receives only the kinds that it may use
	endsByMember bool          // omit the removal events that a member's end implies
}

// watchFilterOf validates a request and returns its filter.
func watchFilterOf(req *apiv1.WatchRequest) (*watchFilter, error) {
	// Reject invalid names: a filter that can never match would make the client wait forever.
	if err := placement.ValidateKind(req.Kind); err != nil && req.Kind != "" {
		return nil, invalid("%v", err)
	}
	if err := placement.ValidateText(req.Prefix, placement.KeyBytesMax); err != nil {
		return nil, invalid("invalid prefix: %v", err)
	}
	if err := placement.MemberID(req.Member).Validate(); err != nil && req.Member != "" {
		return nil, invalid("%v", err)
	}
	f := &watchFilter{kind: req.Kind, prefix: req.Prefix, member: placement.MemberID(req.Member), endsByMember: req.EndsByMember}
	for _, t := range req.Types {
		if _, known := apiv1.Event_Type_name[int32(t)]; !known || t == apiv1.Event_UNSPECIFIED {
			return nil, invalid("unknown event type %d", t)
		}
		f.types[t] = true
	}
	if len(req.Types) == 0 {
		for t := range apiv1.Event_Type_name {
			f.types[t] = true
		}
	}
	return f, nil
}

// Matcher returns a function that reports whether a watch with the filters of req would send an event to
// a caller. The error is an API error.
func Matcher(req *apiv1.WatchRequest, caller access.Caller) (func(*apiv1.Event) bool, error) {
	f, err := watchFilterOf(req)
	if err != nil {
		return nil, err
	}
	f.caller = caller
	return func(e *apiv1.Event) bool {
		known := e.Type >= 0 && e.Type <= eventTypeMax // a later version may have saved the event
		return known && f.wants(e.Type, placement.Identity{Kind: e.Kind, Key: e.Key}, placement.MemberID(e.Member))
	}, nil
}

// wants reports whether an event of type t about id and member matches. id may hold only a kind,
// and either may be empty.
func (f *watchFilter) wants(t apiv1.Event_Type, id placement.Identity, member placement.MemberID) bool {
	return f.types[t] && (f.kind == "" || id.Kind == f.kind) && (f.prefix == "" || strings.HasPrefix(id.Key, f.prefix)) &&
		(f.member == "" || member == f.member) && (id.Kind == "" || f.caller.MayUse(id.Kind))
}

// wantsAny reports whether the filter includes any of the types.
func (f *watchFilter) wantsAny(types ...apiv1.Event_Type) bool {
	for _, t := range types {
		if f.types[t] {
			return true
		}
	}
	return false
}
