package keywork

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

func TestCheckTables_OldestMemberDecides(t *testing.T) {
	for name, test := range map[string]struct {
		members   []*apiv1.Member
		isRefused bool
	}{
		"alone":                        {[]*apiv1.Member{member(self, 5, "a")}, false},
		"an older member differs":      {[]*apiv1.Member{member(self, 5, "a"), member("old", 1, "b")}, true},
		"a younger member differs":     {[]*apiv1.Member{member("young", 9, "b"), member(self, 5, "a")}, false},
		"only the second differs":      {[]*apiv1.Member{member("second", 2, "b"), member("old", 1, "a"), member(self, 5, "a")}, false},
		"the oldest announces nothing": {[]*apiv1.Member{member("old", 1, ""), member("second", 2, "b"), member(self, 5, "a")}, true},
		"no room for its own label":    {[]*apiv1.Member{member(self, 5, ""), member("young", 9, "b")}, true},
	} {
		runHostLab(t, withTable("a"), func(l *hostLab) {
			l.members = test.members
			err := l.host.CheckTables(l.Context())
			want(l, name+": is refused", errors.Is(err, ErrOtherTable), test.isRefused)
			want(l, name+": the result for an activation", l.host.AwaitTables(l.Context()), err)
		})
	}
}

func TestCheckTables_WaitsForFinalResult(t *testing.T) {
	leaving := member("old", 1, "b")
	leaving.Cordoned = true
	for cause, begin := range map[error]func(*hostLab){
		ErrOtherTable: func(l *hostLab) { l.members = []*apiv1.Member{leaving} },
		errOutage:     func(l *hostLab) { l.listErr = errOutage },
	} {
		for limit, wantErr := range map[time.Duration]error{time.Second: cause, time.Hour: nil} {
			runHostLab(t, withTable("a"), func(l *hostLab) {
				begin(l)
				time.AfterFunc(time.Minute, func() { l.locked(func() { l.members, l.listErr = nil, nil }) })
				ctx, cancel := context.WithTimeout(l.Context(), limit)
				defer cancel()
				if err := l.host.CheckTables(ctx); !errors.Is(err, wantErr) {
					l.Errorf("within %v: got %v, want %v", limit, err, wantErr)
				}
			})
		}
	}
}

func TestCheckLateTable(t *testing.T) {
	runHostLab(t, withTable("a"), func(l *hostLab) {
		l.members = []*apiv1.Member{member(self, 5, "a"), member("young", 9, "b")}
		l.passCheck()
		check := func(id string) error { return l.host.CheckLateTable(l.Context(), chat.Kind, id) }
		want(l, "a new table that a younger member contradicts", errors.Is(check("c"), ErrOtherTable), true)
		want(l, "a new table that only the member's own label contradicts", check("b"), nil)
		l.listErr = errOutage
		want(l, "an accepted table, without a leader", check("b"), nil)
	})
}
