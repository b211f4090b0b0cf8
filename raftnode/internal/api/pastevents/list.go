package pastevents

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// framingBytes bounds the tag and the length of an event in a response.
const framingBytes = 4

// Query selects events.
type Query struct {
	// Since is the period before the present. Zero means all.
	Since time.Duration
	// LastIndex is the newest log index to consider. The store must have reached it.
	LastIndex uint64
	// Limit is the maximum number of events.
	Limit uint32
	// Matches is the filter. Kind and Member are the names that it requires, if any.
	Matches      func(*apiv1.Event) bool
	Kind, Member string
}

// List returns the newest events that match q, and the gaps among them.
func (st *Store) List(q Query) *apiv1.ListEventsResponse {
	s, now := st.copyState()
	var start uint64
	if q.Since > 0 {
		start = uint64(max(0, now.Add(-q.Since).UnixMilli()))
	}
	resp := &apiv1.ListEventsResponse{}
	bytes := 0
	for _, r := range slices.Backward(s.recordsUpTo(q.LastIndex)) {
		if r.Time < start {
			break // the replicated clock never goes back
		}
		e := &apiv1.Event{}
		if proto.Unmarshal(r.encoded, e) != nil || !q.Matches(e) {
			continue
		}
		bytes += len(r.encoded) + framingBytes
		if uint32(len(resp.Events)) == q.Limit || bytes > apimsg.ResponseBytesMax {
			resp.More = true
			break
		}
		resp.Events = append(resp.Events, e)
	}
	slices.Reverse(resp.Events)
	for _, g := range s.gapsFor(&q) {
		beforeLimit := resp.More && g.Last.Index < resp.Events[0].Index
		if g.Last.Time >= start && g.After.Index < q.LastIndex && !beforeLimit {
			resp.Gaps = append(resp.Gaps, g.message())
		}
	}
	return resp
}

// gapsFor returns the gaps that may hide an event that matches q, oldest first and without overlaps.
func (s *state) gapsFor(q *Query) []gap {
	var evicted gap // from the start of the log
	matchable := false
	for c := range classCount {
		if !q.mayMatch(c) {
			continue
		}
		matchable = true
		if last := s.queues[c].evicted; last.Index > evicted.Last.Index {
			evicted.Last = last
		}
	}
	if !matchable {
		return nil
	}
	list := []gap{evicted}
	for _, g := range s.gaps {
		previous := &list[len(list)-1]
		if g.After.Index > previous.Last.Index {
			list = append(list, g)
		} else if g.Last.Index > previous.Last.Index {
			previous.Last = g.Last
		}
	}
	return slices.DeleteFunc(list, func(g gap) bool { return g.Last.Index == 0 })
}

// mayMatch reports whether an event of a class could match q. So a list of a kind's changes is still
// complete after a crash loop has evicted events of members.
func (q *Query) mayMatch(c class) bool {
	return slices.ContainsFunc(classTypes[c], func(t apiv1.Event_Type) bool {
		switch t {
		case apiv1.Event_LEADER_CHANGED:
			return q.Matches(&apiv1.Event{Type: t})
		case apiv1.Event_KIND_CHANGED:
			return q.Matches(&apiv1.Event{Type: t, Kind: q.Kind})
		}
		return q.Matches(&apiv1.Event{Type: t, Member: q.Member})
	})
}

// classTypes lists the types that the events of each class can have.
var classTypes = [classCount][]apiv1.Event_Type{
	commands: {
		apiv1.Event_KIND_CHANGED, apiv1.Event_BLOCK_ADDED, apiv1.Event_BLOCK_REMOVED, apiv1.Event_MEMBER_BLOCKED,
		apiv1.Event_MEMBER_DRAINING, apiv1.Event_MEMBER_SUPERSEDED, apiv1.Event_MEMBER_LIVE, apiv1.Event_MEMBER_LEFT,
		apiv1.Event_MEMBER_EXPIRED, apiv1.Event_MEMBER_CORDONED, apiv1.Event_MEMBER_UNCORDONED,
	},
	members: {
		apiv1.Event_MEMBER_JOINED, apiv1.Event_MEMBER_DRAINING, apiv1.Event_MEMBER_SUPERSEDED, apiv1.Event_MEMBER_LIVE,
		apiv1.Event_MEMBER_LEFT, apiv1.Event_MEMBER_EXPIRED, apiv1.Event_MEMBER_CORDONED, apiv1.Event_MEMBER_BLOCKED,
	},
	leaders: {apiv1.Event_LEADER_CHANGED},
}

func (g gap) message() *apiv1.EventGap {
	return &apiv1.EventGap{
		AfterIndex: g.After.Index, AfterTime: apimsg.Timestamp(g.After.Time),
		LastIndex: g.Last.Index, LastTime: apimsg.Timestamp(g.Last.Time),
	}
}
