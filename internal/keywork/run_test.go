package keywork

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
)

// emptyTable is a table that has only a mark. It counts its scans.
type emptyTable struct {
	Table
	mu    sync.Mutex
	mark  sweep.Row
	scans int
}

func (t *emptyTable) IsOpen() bool { return true }

func (t *emptyTable) ReadMark(context.Context, string) (sweep.Row, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mark, nil
}

func (t *emptyTable) WriteMark(_ context.Context, _ string, row sweep.Row) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mark = sweep.Row{Version: row.Version + 1, Value: row.Value}
	return true, nil
}

func (t *emptyTable) Scan(context.Context, string) (sweep.Page, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.scans++
	return sweep.Page{}, nil
}

// takeScans returns the number of scans since its last call.
func (t *emptyTable) takeScans() (scans int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	scans, t.scans = t.scans, 0
	return scans
}

// runWithTables runs a lab whose member has the kinds chat and room, and is the only member.
func runWithTables(t *testing.T, test func(l *hostLab, chats, rooms *emptyTable)) {
	chats, rooms := &emptyTable{}, &emptyTable{}
	kinds := map[string]Kind{"chat": {TableID: "a", Table: chats, Marks: chats}, "room": {Table: rooms, Marks: rooms}}
	runHostLab(t, Config{Kinds: kinds}, func(l *hostLab) {
		l.members = []*apiv1.Member{member(self, 5, "a")}
		test(l, chats, rooms)
	})
}

func (l *hostLab) startHost() {
	l.passCheck()
	go l.host.Run(l.Context())
	time.Sleep(time.Second)
}

func TestReportLostWrites(t *testing.T) {
	const line = "level=ERROR msg=\"the database has lost confirmed writes"
	runWithTables(t, func(l *hostLab, chats, rooms *emptyTable) {
		l.startHost()
		chats.takeScans()
		rooms.takeScans()

		var burst sync.WaitGroup
		for _, key := range []string{"2", "1", "2"} {
			burst.Go(func() { l.host.ReportLostWrites("chat", []string{key}) })
		}
		burst.Wait()
		time.Sleep(time.Second)
		want(l, "lines", l.logged(line), 1)
		want(l, "lines with both identities", l.logged(`count=2 identities="[chat/1 chat/2]"`), 1)
		want(l, "sweeps", [2]int{chats.takeScans(), rooms.takeScans()}, [2]int{1, 1})
		l.wantEvents("report lost writes of chat")

		l.locked(func() { l.reportErr = errOutage })
		for i := range namedKeysMax + 5 {
			l.host.ReportLostWrites("chat", []string{fmt.Sprint(i)})
			time.Sleep(time.Millisecond)
		}
		want(l, "lines within the interval", l.logged(line), 1)
		time.Sleep(time.Minute)
		want(l, "lines with the whole count", l.logged(fmt.Sprint("count=", namedKeysMax+5)), 1)
		want(l, "sweeps without a cluster's record", chats.takeScans(), 1)
		l.locked(func() { l.reportErr = nil })
		time.Sleep(time.Minute)
		l.wantEvents("report lost writes of chat")
	})
}

func TestRun_OnlyFirstInstanceSweeps(t *testing.T) {
	for name, test := range map[string]struct {
		incarnation uint64
		kind        string
		isDead      bool
		scans       int
	}{
		"an older instance runs":     {1, "chat", false, 0},
		"an older instance is dead":  {1, "chat", true, 1},
		"an older one has its kinds": {1, "other", false, 1},
		"a younger instance runs":    {9, "chat", false, 1},
	} {
		runWithTables(t, func(l *hostLab, chats, _ *emptyTable) {
			other := &apiv1.Member{Incarnation: test.incarnation, Kinds: []string{test.kind}, LeaseLeft: durationpb.New(time.Minute)}
			l.members = append(l.members, other)
			if test.isDead {
				time.AfterFunc(time.Minute, func() { l.locked(func() { l.members = l.members[:1] }) })
			}
			l.startHost()
			time.Sleep(time.Hour)
			want(l, name, chats.takeScans(), test.scans)
		})
	}
}

// A sweep during the rollout would ask the old release for the deadlines.
func TestRun_SweepsDeadlinesAfterRollout(t *testing.T) {
	for computesDeadlines, scans := range map[bool]int{true: 1, false: 0} {
		chats := &emptyTable{}
		kind := Kind{Table: chats, Marks: chats, ComputesDeadlines: func() bool { return computesDeadlines }}
		runHostLab(t, Config{Kinds: map[string]Kind{"chat": kind}}, func(l *hostLab) {
			old := func(incarnation uint64) *apiv1.Member {
				return &apiv1.Member{Incarnation: incarnation, Kinds: []string{"chat"}}
			}
			l.members = []*apiv1.Member{member(self, 5, "a"), old(2), old(1)}
			l.startHost()
			for remaining := 2; remaining > 0; remaining-- {
				time.Sleep(time.Hour)
				want(l, "scans during the rollout", chats.takeScans(), 0)
				l.locked(func() { l.members = l.members[:remaining] })
			}
			time.Sleep(3 * time.Minute)
			want(l, "scans after the rollout", chats.takeScans(), scans)
			time.Sleep(time.Hour)
			want(l, "further scans", chats.takeScans(), 0)
		})
	}
}

func TestRun_RecordsTableAfterUpgrade(t *testing.T) {
	runWithTables(t, func(l *hostLab, _, _ *emptyTable) {
		l.startHost()
		for _, table := range []*apiv1.KindTable{{BelowLevel: true}, {}} {
			time.Sleep(time.Hour)
			l.wantEvents("")
			l.locked(func() { l.table = table })
		}
		time.Sleep(time.Hour)
		l.wantEvents("report table a")
	})
}

func TestCheckTables_MarkOfAnotherCluster(t *testing.T) {
	for name, test := range map[string]struct {
		table     *apiv1.KindTable
		isRefused bool
	}{
		"a new cluster":                {&apiv1.KindTable{}, true},
		"a cluster that is forming":    {&apiv1.KindTable{BelowLevel: true}, true},
		"a cluster that has a copy":    {&apiv1.KindTable{Id: "a"}, true},
		"an accepted table":            {&apiv1.KindTable{Id: "a", Accepted: true}, false},
		"another table is accepted":    {&apiv1.KindTable{Id: "b", Accepted: true}, true},
		"a cluster for development":    {&apiv1.KindTable{Development: true}, false},
		"servers without that command": {nil, false},
	} {
		runWithTables(t, func(l *hostLab, chats, _ *emptyTable) {
			l.table, chats.mark.Value = test.table, `{"cluster":"other"}`
			err := l.host.CheckTables(l.Context())
			want(l, name+": is refused", errors.Is(err, ErrOtherTable), test.isRefused)
			want(l, name+": names the command", strings.HasSuffix(fmt.Sprint(err), "berth kind accept-table chat a"), test.isRefused)
			want(l, name+": has taken the table", chats.mark.Version > 0, !test.isRefused && test.table.GetAccepted())
		})
	}
}
