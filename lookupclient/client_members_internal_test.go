package lookupclient

import (
	"maps"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// A snapshot after lost events yields only what differs.
func TestMemberSet_Reset(t *testing.T) {
	record := func(name string, incarnation uint64, state apiv1.Member_State) *apiv1.WatchRecord {
		return &apiv1.WatchRecord{Member: &apiv1.Member{Name: name, Incarnation: incarnation, State: state}}
	}
	s := memberSet{}
	s.apply(Update{Reset: apiv1.WatchReset_BEGIN, Records: []*apiv1.WatchRecord{
		record("same", 1, apiv1.Member_LIVE), record("drains", 2, apiv1.Member_LIVE), record("rejoins", 3, apiv1.Member_LIVE),
	}}, MemberFilter{})
	before := maps.Clone(s)
	s.apply(Update{Reset: apiv1.WatchReset_BEHIND, Records: []*apiv1.WatchRecord{
		record("same", 1, apiv1.Member_LIVE), record("drains", 2, apiv1.Member_DRAINING), record("rejoins", 4, apiv1.Member_LIVE),
		record("brief", 5, apiv1.Member_LEFT),
	}}, MemberFilter{})
	u := s.diff(before)
	if len(u.Joined) != 1 || u.Joined[0].Incarnation != 4 || len(u.Changed) != 1 || u.Changed[0].State != placement.MemberDraining ||
		len(u.Ended) != 1 || u.Ended[0].Incarnation != 3 || u.Ended[0].State != 0 || len(s.alive()) != 3 {
		t.Errorf("got %+v with members %+v, want 4 joined, 2 draining, 3 ended, and three members", u, s.alive())
	}
}
