package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file connects a member to its [keywork.Host], which does the member's stored work. activation_jobs.go has the
// side of an activation.

// linkedWork is what the agent provides in place of Go States, because its States are in another process.
type linkedWork struct {
	config keywork.Config
	rowOf  func(*Activation) keywork.Row
	// jobStopTime is how long the graceful stop of one key waits for its running jobs.
	jobStopTime time.Duration
}

// SetLinkedWork makes the member's host use the agent's States. The caller must then call [keywork.Host.CheckTables]
// and [keywork.Host.Run] after the join, because only the agent knows when its service stops.
func (p privateMemberConfig) SetLinkedWork(
	config keywork.Config, rowOf func(*Activation) keywork.Row, jobStopTime time.Duration,
) {
	p.c.linked = &linkedWork{config, rowOf, jobStopTime}
}

// newWorkHost returns the host of a member that has yet to join, and adds what the host needs to the member's
// configuration.
func (m *Member) newWorkHost() *keywork.Host {
	var config keywork.Config
	if m.config.linked != nil {
		config = m.config.linked.config
	} else {
		config = m.describeStates()
	}
	config.Name, config.Labels = m.config.Name, m.config.Labels
	host := keywork.NewHost(workMember{m}, config)

	m.config.Labels = host.Labels()
	m.config.Kinds = maps.Clone(m.config.Kinds)
	for name, k := range m.config.Kinds {
		// A Go State claims its row in Kind.Activate.
		if k.state != nil && k.state.storeID() != "" {
			k.Activate = afterTableCheck(host, k.Activate)
			m.config.Kinds[name] = k
		}
	}
	return host
}

func (m *Member) workHost() *keywork.Host { return m.work }

// describeStates returns the host's configuration for the member's Go States.
func (m *Member) describeStates() keywork.Config {
	config := keywork.Config{
		Kinds:          map[string]keywork.Kind{},
		Post:           m.config.post,
		ErrNoPost:      ErrNoService,
		RepeatsField:   "more",
		Log:            m.client.loggerOrDefault,
		Observe:        func(a keywork.Attempt) { m.table.countAttempt(a) },
		TracerProvider: m.client.tracerProvider,
	}
	for name, k := range m.config.Kinds {
		if k.state != nil {
			config.Kinds[name] = keywork.Kind{
				TableID:     k.state.storeID(),
				MayHaveJobs: k.hasJobs(),
				Table:       m.newStateTable(name, k),
				Marks:       k.state.scanner(),
			}
		}
	}
	return config
}

// afterTableCheck returns a function that calls activate only once the member's tables have passed their check.
func afterTableCheck(host *keywork.Host, activate func(context.Context, *Activation) error) func(context.Context, *Activation) error {
	return func(ctx context.Context, a *Activation) error {
		if err := host.AwaitTables(ctx); err != nil || activate == nil {
			return err
		}
		return activate(ctx, a)
	}
}

// startStoredWork checks the tables of a member that has just joined, and then runs its host. If the check fails,
// the member leaves the cluster and is closed.
func (m *Member) startStoredWork(ctx context.Context) error {
	if m.config.linked != nil {
		return nil
	}
	checking, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		select {
		case <-checking.Done():
		case <-m.ctx.Done():
		case <-m.client.closed:
		}
	}()
	err := m.work.CheckTables(checking)
	if err == nil {
		go m.work.Run(m.ctx)
		m.watchHistories()
		return nil
	}

	m.EndLinger()
	_ = m.Leave(ctx) // if Leave fails, the cluster removes the member when its lease expires
	m.Close()
	if errors.Is(err, keywork.ErrOtherTable) {
		return fmt.Errorf("%w: join: %w", ErrInvalid, err)
	}
	return fmt.Errorf("join: %w", err)
}

// handleJobCall serves a call off the loop, so that no keepalive waits for the database. The leader limits the open calls.
func (l *memberLoop) handleJobCall(call *apiv1.JobCall) {
	stream := l.stream // the call's ID means nothing on a later one
	l.m.tasks.Go(func() {
		reply := l.m.work.ServeCall(l.m.ctx, call)
		stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_JobReply{JobReply: reply}})
	})
}

// workMember implements [keywork.Member].
type workMember struct{ m *Member }

func (w workMember) Cluster() string { return w.m.client.servers.ID.Get() }

func (w workMember) Incarnation() placement.Incarnation { return w.m.State().Incarnation }

func (w workMember) LiveMembers(ctx context.Context) (live []*apiv1.Member, _ error) {
	err := w.m.client.visitMembers(ctx, func(other *apiv1.Member) {
		if other.State == apiv1.Member_LIVE {
			live = append(live, other)
		}
	})
	return live, err
}

func (w workMember) KindTable(ctx context.Context, kind string) (*apiv1.KindTable, error) {
	return tableRecord(w.m.client.kinds.GetKindTable(ctx, &apiv1.GetKindTableRequest{Kind: kind}))
}

func (w workMember) ReportTable(ctx context.Context, report *apiv1.ReportKindTableRequest) (*apiv1.KindTable, error) {
	return tableRecord(w.m.client.kinds.ReportKindTable(ctx, report))
}

// tableRecord returns the result of a call, with the host's error for a cluster that is too old.
func tableRecord(record *apiv1.KindTable, err error) (*apiv1.KindTable, error) {
	if e, ok := errors.AsType[*Error](err); ok && e.Reason == apiv1.ReasonUnsupportedVersion {
		return nil, keywork.ErrNoRecords
	}
	return record, err
}

func (w workMember) VisitAlarms(ctx context.Context, kind string, visit func(key string, due time.Time)) error {
	for alarm, err := range w.m.client.Alarms(ctx, AlarmFilter{Kind: kind}) {
		if err != nil {
			return err
		}
		visit(alarm.Identity.Key, alarm.Due)
	}
	return nil
}

func (w workMember) WithRow(
	ctx context.Context, id placement.Identity, epoch placement.Epoch, work func(context.Context, keywork.Row) error,
) error {
	return w.m.Subscribe(ctx, id, epoch, func(ctx context.Context, a *Activation) error { return work(ctx, a.jobRow()) })
}

func (workMember) IsGone(err error) bool { return errors.Is(err, ErrGone) }
