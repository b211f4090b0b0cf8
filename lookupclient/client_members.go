package lookupclient

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// MemberInfo describes one incarnation of a member. Do not modify Kinds or Labels: the updates of
// a watch share them.
type MemberInfo struct {
	// Name is the member's name. Several incarnations can have it, but at most one of them is not
	// superseded.
	Name        placement.MemberID
	Incarnation placement.Incarnation
	// Address, Kinds, Labels, Weight and Capacity come from the member's [MemberConfig].
	Address  string
	Kinds    []string
	Labels   map[string]string
	Weight   uint32
	Capacity uint32
	// State is MemberLive, MemberDraining, MemberBlocked or MemberSuperseded. In
	// [MemberUpdate.Ended] it is MemberLeft or MemberExpired, or zero if the watch missed the event.
	State placement.MemberState
	// Cordoned indicates that the member gets no new placements. It needs [MemberFilter.Cordons].
	Cordoned bool
}

// MemberFilter selects members. The zero value selects all.
type MemberFilter struct {
	// Kind, if set, selects the members that host it.
	Kind string
	// Labels selects the members that have all of these labels, with equal values.
	Labels map[string]string
	// Cordons sets [MemberInfo.Cordoned], and makes a watch report its changes.
	Cordons bool
}

// validate rejects a kind that no member can host, for which a watch would wait forever.
func (f MemberFilter) validate() error {
	if err := placement.ValidateKind(f.Kind); err != nil && f.Kind != "" {
		return &Error{Reason: apiv1.ReasonInvalidArgument, Message: err.Error(), err: err}
	}
	return nil
}

func (f MemberFilter) matches(m *apiv1.Member) bool {
	for name, want := range f.Labels {
		if value, ok := m.GetLabels()[name]; !ok || value != want {
			return false
		}
	}
	return f.Kind == "" || slices.Contains(m.GetKinds(), f.Kind)
}

// memberPageSize is the largest page that a server returns.
const memberPageSize = 1000

// Members returns the incarnations that are alive and match the filter, sorted by name and
// incarnation. The leader serves the list. Beyond 1,000 incarnations it takes several calls, which
// may read different states.
func (c *Client) Members(ctx context.Context, filter MemberFilter) ([]MemberInfo, error) {
	if err := filter.validate(); err != nil {
		return nil, err
	}
	set := memberSet{}
	if err := c.visitMembers(ctx, func(m *apiv1.Member) { set.add(m, filter) }); err != nil {
		return nil, err
	}
	return set.alive(), nil
}

// visitMembers calls visit for each incarnation that the leader lists.
func (c *Client) visitMembers(ctx context.Context, visit func(*apiv1.Member)) error {
	for token := ""; ; {
		resp, err := apiv1.NewMembersClient(c.conn).ListMembers(ctx, &apiv1.ListMembersRequest{PageSize: memberPageSize, PageToken: token})
		if err != nil {
			return err
		}
		for _, m := range resp.Members {
			visit(m)
		}
		token = resp.NextPageToken
		if token == "" {
			return nil
		}
	}
}

// MemberUpdate is the list of members after a change. Each list is sorted by name and incarnation.
type MemberUpdate struct {
	// Members are all matching incarnations that are alive.
	Members []MemberInfo
	// Joined, Changed and Ended are the differences from the previous update. Changed holds the
	// incarnations whose State or Cordoned has changed. A member that rejoins has a new incarnation,
	// so it is in both Ended and Joined, possibly of different updates and in either order.
	Joined, Changed, Ended []MemberInfo
	// Position is the point in the log that Members describes.
	Position Position
}

// WatchMembers yields the matching members, first as they are and then after each change. The first
// update lists them all as joined, and arrives even if there are none. Changes that arrive together
// are merged, so an incarnation that ends at once may never appear.
//
// It resumes, ends and fails like [Client.Watch]. If events are lost, it reads the state again and
// yields the difference.
func (c *Client) WatchMembers(ctx context.Context, filter MemberFilter) iter.Seq2[MemberUpdate, error] {
	return func(yield func(MemberUpdate, error) bool) {
		if err := filter.validate(); err != nil {
			yield(MemberUpdate{}, err)
			return
		}
		types := append(slices.Sorted(maps.Keys(stateAfterEvent)), apiv1.Event_MEMBER_JOINED)
		if filter.Cordons {
			types = append(types, apiv1.Event_MEMBER_CORDONED, apiv1.Event_MEMBER_UNCORDONED)
		}
		current, first := memberSet{}, true
		var reported memberSet
		for u, err := range c.Watch(ctx, WatchConfig{Types: types, Snapshot: true}) {
			if err != nil {
				yield(MemberUpdate{}, err)
				return
			}
			current.apply(u, filter)
			if u.Partial {
				continue
			}
			update := current.diff(reported)
			maps.DeleteFunc(current, func(_ placement.Incarnation, m MemberInfo) bool { return !m.State.Alive() })
			if !first && len(update.Joined)+len(update.Changed)+len(update.Ended) == 0 {
				continue
			}
			update.Members, update.Position = current.alive(), u.Position
			reported, first = maps.Clone(current), false
			if !yield(update, nil) {
				return
			}
		}
	}
}

// stateAfterEvent maps the events of an existing incarnation to its new state.
var stateAfterEvent = map[apiv1.Event_Type]placement.MemberState{
	apiv1.Event_MEMBER_LIVE: placement.MemberLive, apiv1.Event_MEMBER_DRAINING: placement.MemberDraining,
	apiv1.Event_MEMBER_BLOCKED: placement.MemberBlocked, apiv1.Event_MEMBER_SUPERSEDED: placement.MemberSuperseded,
	apiv1.Event_MEMBER_LEFT: placement.MemberLeft, apiv1.Event_MEMBER_EXPIRED: placement.MemberExpired,
}

// memberStates converts the API's states. Any other state, of a later version, counts as live.
var memberStates = map[apiv1.Member_State]placement.MemberState{
	apiv1.Member_DRAINING: placement.MemberDraining, apiv1.Member_BLOCKED: placement.MemberBlocked,
	apiv1.Member_SUPERSEDED: placement.MemberSuperseded, apiv1.Member_LEFT: placement.MemberLeft,
	apiv1.Member_EXPIRED: placement.MemberExpired, apiv1.Member_ENDING: placement.MemberExpired,
}

// memberSet holds members by incarnation. It may include some that have ended.
type memberSet map[placement.Incarnation]MemberInfo

// add adds m if it matches the filter.
func (s memberSet) add(m *apiv1.Member, filter MemberFilter) {
	if m == nil || !filter.matches(m) {
		return
	}
	s[placement.Incarnation(m.Incarnation)] = MemberInfo{
		Name: placement.MemberID(m.Name), Incarnation: placement.Incarnation(m.Incarnation), Address: m.Address, Kinds: m.Kinds,
		Labels: m.Labels, Weight: m.Weight, Capacity: m.Capacity, State: cmp.Or(memberStates[m.State], placement.MemberLive),
		Cordoned: filter.Cordons && m.Cordoned,
	}
}

// apply applies the records and events of a watch.
func (s memberSet) apply(u Update, filter MemberFilter) {
	if u.Reset != 0 {
		clear(s)
	}
	for _, r := range u.Records {
		s.add(r.Member, filter)
	}
	for _, e := range u.Events {
		s.add(e.Joined, filter)
		if m, ok := s[placement.Incarnation(e.Incarnation)]; ok {
			m.State = cmp.Or(stateAfterEvent[e.Type], m.State)
			if e.Type == apiv1.Event_MEMBER_CORDONED || e.Type == apiv1.Event_MEMBER_UNCORDONED {
				m.Cordoned = e.Type == apiv1.Event_MEMBER_CORDONED
			}
			s[m.Incarnation] = m
		}
	}
}

// diff returns the differences from before, in which all members are alive.
func (s memberSet) diff(before memberSet) (u MemberUpdate) {
	for _, m := range s {
		if old, known := before[m.Incarnation]; !known && m.State.Alive() {
			u.Joined = append(u.Joined, m)
		} else if m.State.Alive() && (m.State != old.State || m.Cordoned != old.Cordoned) {
			u.Changed = append(u.Changed, m)
		}
	}
	for _, m := range before {
		m.State = s[m.Incarnation].State
		if !m.State.Alive() {
			u.Ended = append(u.Ended, m)
		}
	}
	for _, list := range [][]MemberInfo{u.Joined, u.Changed, u.Ended} {
		slices.SortFunc(list, compareMembers)
	}
	return u
}

// alive returns the sorted members that are alive.
func (s memberSet) alive() []MemberInfo {
	return slices.DeleteFunc(slices.SortedFunc(maps.Values(s), compareMembers), func(m MemberInfo) bool { return !m.State.Alive() })
}

func compareMembers(a, b MemberInfo) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Incarnation, b.Incarnation))
}
