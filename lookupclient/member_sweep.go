package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/placement"
)

// This file has a Go member's part in a sweep: it finds the rows that may need an alarm, and wakes their keys. Package
// sweep has the rest.

// sweepAfterRestore starts the check of each kind that a restore of berth could have left without alarms.
func (m *Member) sweepAfterRestore() {
	for name, k := range m.config.Kinds {
		table := k.sweptTable()
		if table == nil {
			continue
		}
		logger := m.client.loggerOrDefault()
		s := &sweep.Member{
			Kind: name, Cluster: m.client.servers.ID.Get(), Marks: table,
			Incarnation: func() placement.Incarnation { return m.State().Incarnation },
			Available:   m.availableMembers,
			SweepPage:   func(ctx context.Context, after string) (sweep.Result, error) { return m.sweepPage(ctx, name, after) },
			Info:        logger.Info, Warn: logger.Warn,
		}
		go s.AfterRestore(m.ctx)
	}
}

// sweptTable returns nil unless the kind has a State of package sqlstate, and a load can recover an alarm.
func (k *Kind) sweptTable() jobhook.Swept {
	if k.state == nil || (!k.hasJobs() && !k.recoversDeadlines()) {
		return nil
	}
	return k.state.sweptTable()
}

func (k *Kind) recoversDeadlines() bool { return k.Alarm != nil && !k.NoAlarmOnLoad }

func (m *Member) availableMembers(ctx context.Context) (available []placement.Incarnation, _ error) {
	err := m.client.visitMembers(ctx, func(other *apiv1.Member) {
		if other.State == apiv1.Member_LIVE && !other.Cordoned {
			available = append(available, placement.Incarnation(other.Incarnation))
		}
	})
	return available, err
}

// sweepPage sweeps the page of a kind's rows that follows a key, or the first page. It returns
// [sweep.ErrUnsupported] if the member has no such rows.
func (m *Member) sweepPage(ctx context.Context, kind, after string) (sweep.Result, error) {
	k := m.config.Kinds[kind]
	table := k.sweptTable()
	if table == nil {
		return sweep.Result{}, sweep.ErrUnsupported
	}
	p := &sweptPage{m: m, name: kind, kind: &k, table: table, after: after, jobsAt: map[string]int64{}}
	return sweep.WakeAll(ctx, p.scan, p.wake)
}

// sweptPage is one call of [Member.sweepPage].
type sweptPage struct {
	m     *Member
	name  string
	kind  *Kind
	table jobhook.Swept
	after string

	// scan sets these.
	jobsAt         map[string]int64 // by key, the time of its earliest job or message
	settlesOnPlace bool
}

// scan selects each row with a job or a message. Only Kind.Alarm knows the deadlines in a value, so for a kind with that
// callback it also selects each row with a value.
func (p *sweptPage) scan(ctx context.Context) (sweep.Page, error) {
	rows, next, err := p.table.Scan(ctx, p.name, p.after)
	if err != nil {
		return sweep.Page{}, err
	}
	page := sweep.Page{Rows: len(rows), Next: next}
	for _, row := range rows {
		h, err := jobrow.ParseHeader(row.Header)
		if err == nil && h.HasEntries() {
			p.jobsAt[row.Key] = h.EarliestMs()
		}
		isUnreadable := err != nil // its load will fail too, and so report the row
		if isUnreadable || h.HasEntries() || (row.HasValue && p.kind.recoversDeadlines()) {
			page.Keys = append(page.Keys, row.Key)
		}
	}
	if len(page.Keys) == 0 {
		return page, nil
	}
	kinds, err := p.m.client.Kinds(ctx)
	p.settlesOnPlace = slices.ContainsFunc(kinds, func(k KindInfo) bool { return k.Name == p.name && k.Settle == placement.SettleOnPlace })
	return page, err
}

// wake activates a key, and returns once the key has its alarm, or has an owner that keeps trying to set it.
//
// A Go member has no call by which another could have it check a key's alarm. So the sweeper places the key on itself,
// and releases it afterwards, which keeps a sweep from filling the members. The exception is a key with a due job: the
// release could abort that job, so the key gets its ordinary owner, and stays.
func (p *sweptPage) wake(ctx context.Context, key string) error {
	id := placement.Identity{Kind: p.name, Key: key}
	jobsAt, hasJobs := p.jobsAt[key]
	isDue := hasJobs && jobsAt <= time.Now().UnixMilli()
	var on placement.Incarnation
	if !isDue || p.settlesOnPlace { // another member would activate a key of such a kind only for a request
		if on = p.m.State().Incarnation; on == 0 {
			return ErrLeaseLost
		}
	}
	placed, isNew, err := p.m.client.placeOn(ctx, id, PlaceOptions{}, on)
	if err == nil && placed.Member == p.m.config.Name {
		err = p.m.Do(ctx, id, placed.Epoch, func(ctx context.Context, a *Activation) error {
			if isNew && !isDue && !a.Kept() {
				defer a.Stop()
			}
			return p.setAlarm(ctx, a)
		})
	}
	if errors.Is(err, ErrNoSuchIdentity) {
		return nil // the application has deleted it
	}
	return err
}

// setAlarm repeats what the activation has done after its load, where a failure is only logged. If the load has set the
// alarm, setAlarm makes no call to the cluster.
func (p *sweptPage) setAlarm(ctx context.Context, a *Activation) error {
	if jobsAt, hasJobs := p.jobsAt[a.Identity.Key]; hasJobs {
		if err := a.WakeBy(ctx, jobrow.AlarmTime(jobsAt)); err != nil {
			return err
		}
	}
	if !p.kind.recoversDeadlines() {
		return nil
	}
	next, err := p.kind.Alarm(ctx, a)
	if err != nil {
		return fmt.Errorf("the callback Alarm has failed: %w", err)
	}
	if next.IsZero() {
		return nil
	}
	return a.WakeBy(ctx, next)
}
