package keywork

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const self = "self"

var (
	chat    = placement.Identity{Kind: "chat", Key: "1"}
	errGone = errors.New("the activation is gone")
)

// hostLab has a host without a cluster. It is the host's member, the only key of that member, and the key's row.
type hostLab struct {
	*testing.T
	host *Host

	lifetime context.Context // of the key
	stop     func()
	drain    func() <-chan struct{}

	// The row calls these.
	run, load, amend func(context.Context) error
	ack              jobrow.Ack

	mu        sync.Mutex
	members   []*apiv1.Member
	listErr   error
	table     *apiv1.KindTable // nil for servers without records
	reportErr error
	events    []string
	log       strings.Builder
}

func runHostLab(t *testing.T, config Config, test func(l *hostLab)) {
	synctest.Test(t, func(t *testing.T) {
		succeed := func(context.Context) error { return nil }
		l := &hostLab{T: t, run: succeed, load: succeed, amend: succeed}
		l.lifetime, l.stop = context.WithCancel(t.Context())
		logger := slog.New(slog.NewTextHandler(l, nil))
		config.Name, config.RepeatsField = self, "more"
		config.Log = func() *slog.Logger { return logger }
		config.Observe = func(Attempt) {}
		l.host = NewHost(l, config)
		test(l)
	})
}

// withTable returns the configuration of a member that keeps the kind chat in the table with an ID.
func withTable(id string) Config {
	return Config{Kinds: map[string]Kind{chat.Kind: {TableID: id, MayHaveJobs: true}}}
}

// member returns a member that announces a table for the kind chat, unless the ID is empty.
func member(name string, incarnation uint64, tableID string) *apiv1.Member {
	return &apiv1.Member{Name: name, Incarnation: incarnation, Labels: map[string]string{"berth.table.chat": tableID}}
}

func (l *hostLab) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *hostLab) record(event string) { l.locked(func() { l.events = append(l.events, event) }) }

// wantEvents waits for all that needs no time, and then checks and forgets the events.
func (l *hostLab) wantEvents(events string) {
	l.Helper()
	synctest.Wait()
	l.locked(func() {
		want(l, "events", strings.Join(l.events, ", "), events)
		l.events = nil
	})
}

func (l *hostLab) Write(p []byte) (int, error) {
	l.locked(func() { l.log.Write(p) })
	return len(p), nil
}

func (l *hostLab) logged(text string) (count int) {
	synctest.Wait()
	l.locked(func() { count = strings.Count(l.log.String(), text) })
	return count
}

func (l *hostLab) passCheck() {
	l.Helper()
	want(l, "the check of tables", l.host.CheckTables(l.Context()), nil)
}

// store reports a new entry to a new queue.
func (l *hostLab) store(e jobrow.Entry) {
	e.Token = jobrow.NewToken(1)
	l.host.OpenQueue(l, l).Report(jobrow.Report{Put: []jobrow.Entry{e}})
}

// The methods of Member.

func (l *hostLab) Cluster() string                    { return "cluster" }
func (l *hostLab) Incarnation() placement.Incarnation { return 5 }
func (l *hostLab) IsGone(err error) bool              { return errors.Is(err, errGone) }

func (l *hostLab) LiveMembers(context.Context) (members []*apiv1.Member, err error) {
	l.locked(func() { members, err = slices.Clone(l.members), l.listErr })
	return members, err
}

func (l *hostLab) KindTable(context.Context, string) (table *apiv1.KindTable, _ error) {
	if l.locked(func() { table = l.table }); table == nil {
		return nil, ErrNoRecords
	}
	return table, nil
}

func (l *hostLab) ReportTable(_ context.Context, report *apiv1.ReportKindTableRequest) (_ *apiv1.KindTable, err error) {
	if l.locked(func() { err = l.reportErr }); err != nil {
		return nil, err
	}
	if report.LostWrites {
		l.record("report lost writes of " + report.Kind)
	} else {
		l.record("report table " + report.Id)
	}
	return &apiv1.KindTable{Id: report.Id}, nil
}

func (l *hostLab) VisitAlarms(context.Context, string, func(string, time.Time)) error { return nil }

func (l *hostLab) WithRow(ctx context.Context, _ placement.Identity, _ placement.Epoch, work func(context.Context, Row) error) error {
	return l.Hold(ctx, false, func(ctx context.Context) error { return work(ctx, l) })
}

// The methods of Key.

func (l *hostLab) Placement() (placement.Identity, placement.Epoch) { return chat, 1 }
func (l *hostLab) Lifetime() context.Context                        { return l.lifetime }
func (l *hostLab) DrainWith(drain func() <-chan struct{})           { l.drain = drain }
func (l *hostLab) Move(time.Time)                                   { l.record("move") }

func (l *hostLab) BeginDelivery() (end func()) {
	l.record("begin delivery")
	return func() { l.record("end delivery") }
}

func (l *hostLab) Hold(ctx context.Context, _ bool, work func(context.Context) error) error {
	if l.lifetime.Err() != nil {
		return errGone
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.lifetime, cancel)()
	return work(ctx)
}

// The methods of Row.

func (l *hostLab) HasJob(string) bool                                    { return true }
func (l *hostLab) Policy(context.Context, string) (jobrow.Policy, error) { return jobrow.Policy{}, nil }
func (l *hostLab) Load(ctx context.Context) error                        { return l.load(ctx) }
func (l *hostLab) Amend(ctx context.Context, _ []jobrow.Amendment) error { return l.amend(ctx) }

func (l *hostLab) Run(ctx context.Context, _ string, _ int) error {
	l.record("run")
	return l.run(ctx)
}

func (l *hostLab) Receive(context.Context, jobrow.Delivery) (jobrow.Ack, error) {
	l.record("receive")
	return l.ack, nil
}

func (l *hostLab) Enter(isUse bool) (leave func()) {
	if !isUse {
		return func() {}
	}
	l.record("use")
	return func() { l.record("end use") }
}
