package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/placement"
)

// This file gives the member's host the table of a kind with a State of package sqlstate.

// stateTable implements [keywork.Table].
type stateTable struct {
	sweep.Marks
	rows jobhook.Scanner
	m    *Member
	name string
	kind Kind
}

// newStateTable returns nil unless the kind has a State of package sqlstate, and a load can recover an alarm.
func (m *Member) newStateTable(name string, k Kind) keywork.Table {
	if k.state == nil || k.state.scanner() == nil {
		return nil
	}
	if !k.hasJobs() && !k.recoversDeadlines() {
		return nil
	}
	return &stateTable{Marks: k.state.scanner(), rows: k.state.scanner(), m: m, name: name, kind: k}
}

func (k *Kind) recoversDeadlines() bool { return k.Alarm != nil && !k.NoAlarmOnLoad }

// IsOpen returns true, because a Go State opens before its member joins.
func (t *stateTable) IsOpen() bool { return true }

func (t *stateTable) Headers(ctx context.Context, after string) (jobrow.HeaderPage, error) {
	rows, next, err := t.rows.Scan(ctx, t.name, after)
	page := jobrow.HeaderPage{Rows: len(rows), Next: next}
	for _, row := range rows {
		if row.Header != "" {
			page.Headers = append(page.Headers, jobrow.StoredHeader{Key: row.Key, Text: row.Header})
		}
	}
	return page, err
}

func (t *stateTable) Header(ctx context.Context, key string) (string, error) {
	return t.rows.Header(ctx, placement.Identity{Kind: t.name, Key: key})
}

// sweptPage is what a scan has learned for the keys that it has selected.
type sweptPage struct {
	*stateTable
	jobsAt         map[string]int64     // by key, the time of its earliest job or message
	settlesOnPlace func() (bool, error) // calls the cluster once, and only if a key is woken
}

// Scan selects each row with a job or a message. Only Kind.Alarm knows the deadlines in a value, so for a kind with that
// callback it also selects each row with a value.
func (t *stateTable) Scan(ctx context.Context, after string) (sweep.Page, error) {
	rows, next, err := t.rows.Scan(ctx, t.name, after)
	if err != nil {
		return sweep.Page{}, err
	}
	p := &sweptPage{stateTable: t, jobsAt: map[string]int64{}}
	page := sweep.Page{Rows: len(rows), Next: next, Wake: p.wake}
	for _, row := range rows {
		h, err := jobrow.ParseHeader(row.Header)
		// The load of an unreadable row will fail too, and so report the row.
		need := sweep.Need{Key: row.Key, IsUncertain: err != nil || (row.HasValue && p.kind.recoversDeadlines())}
		if err == nil && h.HasEntries() {
			need.At = max(1, h.EarliestMs())
			p.jobsAt[row.Key] = need.At
		}
		if need.IsUncertain || need.At != 0 {
			page.Needs = append(page.Needs, need)
		}
	}
	p.settlesOnPlace = sync.OnceValues(func() (bool, error) {
		ctx, cancel := context.WithTimeout(t.m.ctx, sweep.CallTimeout)
		defer cancel()
		info, _, err := t.m.client.Kind(ctx, t.name)
		return info.Settle == placement.SettleOnPlace, err
	})
	return page, nil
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
	settlesOnPlace, err := p.settlesOnPlace()
	if err != nil {
		return err
	}
	var on placement.Incarnation
	if !isDue || settlesOnPlace { // another member would activate a key of such a kind only for a request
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
