package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Incarnation 5 of m1 gets a placement, which the final read does not return.
func TestCheckDurable_Rejoin(t *testing.T) {
	hold := func(identity, member string, incarnation uint64, from int64) history.Timed[history.Hold] {
		return history.Timed[history.Hold]{V: history.Hold{Identity: identity, Member: member, Incarnation: incarnation, Epoch: 7, From: from, To: from + 1}}
	}
	type holds = []history.Timed[history.Hold]
	absent := history.Answer{Phase: history.Absent}
	older := history.Answer{Phase: history.Settled, Member: "m2", Epoch: 3}
	rejoin := hold("room/2", "m1", 9, 30)
	for name, tt := range map[string]struct {
		holds holds
		final history.Answer
		want  Valid
	}{
		"joined again":          {holds{rejoin}, absent, True},
		"same incarnation":      {holds{hold("room/2", "m1", 5, 30)}, absent, False},
		"another member":        {holds{hold("room/2", "m2", 9, 30)}, absent, False},
		"after the read":        {holds{hold("room/2", "m1", 9, 70)}, absent, False},
		"the owner never ended": {holds{hold("room/1", "m1", 5, 25), rejoin}, absent, False},
		"an older placement":    {holds{rejoin}, older, False},
	} {
		h := &history.History{Holds: tt.holds, Ops: []history.Op{
			{
				Call: history.Call{Op: 1, F: history.Place, Identity: "room/1"}, Begin: 10, End: 20, Outcome: history.OutcomeOK,
				Answer: history.Answer{Phase: history.Settled, Member: "m1", Incarnation: 5, Epoch: 7, Created: true},
			},
			{Call: history.Call{Op: 2, F: history.Lookup, Identity: "room/1", Final: true}, Begin: 50, End: 60, Outcome: history.OutcomeOK, Answer: tt.final},
		}}
		var f findings
		checkDurable(h, nil, &f)
		if got := f.result("durable", true); got.Valid != tt.want {
			t.Errorf("%s: got %s (%s), want %s", name, got.Valid, got.Why, tt.want)
		}
	}
}
