package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/placement"
)

// This file lets one member of a kind sweep at a time. Each member reads the kind's mark when it has joined:
//
//	The mark has                                          The member
//	this cluster, and no sweeper                          has nothing to continue
//	this cluster, and a sweeper that is available         reads the mark again later
//	this cluster, and a sweeper that has died or leaves   continues that sweep
//	another cluster or none, and this one is restored     sweeps
//	another cluster otherwise                             never sweeps, because a copy's jobs belong to the original
//	no cluster otherwise                                  stores this cluster
//
// A member stores itself as the sweeper before it sweeps. Each write of the mark checks the row's version, so only one
// of several members succeeds. A lock would not do, because a restored cluster grants none for minutes.

const (
	// checkInterval is how often the sweeper stores its progress, and the other members check that it is available.
	checkInterval = 5 * time.Second
	// The delay after a failure doubles between these limits.
	retryDelayMin, retryDelayMax = time.Second, 5 * time.Minute
)

// Member is a member that can sweep a kind. Its methods must not run concurrently. Each retries all failures, and
// returns once the kind has no unfinished sweep, or ctx is done.
type Member struct {
	Kind    string
	Cluster string // the cluster's ID
	Marks   Marks

	// Incarnation returns the member's current incarnation, or zero.
	Incarnation func() placement.Incarnation
	// Available returns the incarnations that are live and not cordoned.
	Available func(context.Context) ([]placement.Incarnation, error)
	// Scan reads the page that follows a key, or the first page for "".
	Scan   func(ctx context.Context, after string) (Page, error)
	Alarms ListAlarms

	Info, Warn func(message string, args ...any)

	isForeign bool // the mark names an unrelated cluster
}

// errNotSweeper indicates that another member sweeps, or should.
var errNotSweeper = errors.New("this member is not the sweeper")

// request is the sweep that a member wants to begin.
type request int

const (
	noSweep    request = iota
	quickSweep         // once no other sweep is running
	newSweep           // a full one, in place of any other
)

// Continue takes part in the sweep that the mark calls for, if any. It reports whether this member has swept all keys.
func (m *Member) Continue(ctx context.Context) (hasSweptAll bool) { return m.sweep(ctx, noSweep) }

// SweepQuickly wakes the keys whose rows show work that no alarm covers.
func (m *Member) SweepQuickly(ctx context.Context) { m.sweep(ctx, quickSweep) }

// SweepAgain begins a full sweep of a table that has gone back in time. That stops any running sweep, which may have read
// its first pages before then.
func (m *Member) SweepAgain(ctx context.Context) { m.sweep(ctx, newSweep) }

func (m *Member) sweep(ctx context.Context, r request) (hasSweptAll bool) {
	for delay := retryDelayMin; !m.isForeign; {
		s := &sweeper{Member: m, self: m.Incarnation()}
		err := s.attempt(ctx, &r)
		switch {
		case err == nil || ctx.Err() != nil:
			return s.hasSweptAll
		case errors.Is(err, errNotSweeper):
			ctxtime.Sleep(ctx, checkInterval)
		default:
			m.Warn("cannot check the kind for missing alarms, and will retry", "kind", m.Kind, "error", err)
			ctxtime.Sleep(ctx, delay)
			delay = min(2*delay, retryDelayMax)
		}
	}
	return false
}

// sweeper is one incarnation's attempt to sweep.
type sweeper struct {
	*Member
	self      placement.Incarnation
	row       Row // of the mark, as last read or written
	claimedAt time.Time
	filter    alarmFilter

	todo, failed []span // of the current round, in the order of their keys
	rows, woken  int
	hasSweptAll  bool
}

// attempt stores a request in the mark, and then clears the request. It sweeps if the mark calls for that.
func (s *sweeper) attempt(ctx context.Context, r *request) (err error) {
	if s.self == 0 {
		return errNotSweeper
	}
	var unrelated string
	if s.row, unrelated, err = own(ctx, s.Marks, s.Kind, Owner{s.Cluster, s.self}, false); err != nil {
		return err
	}
	if s.isForeign = unrelated != ""; s.isForeign {
		s.Warn("the table comes from another cluster, so its rows can reject this cluster's epochs, and its stored jobs do not start; "+
			`for a development copy, see "After berth dev reset" in berth's docs/database.md`, "kind", s.Kind)
		return nil
	}
	// Even a member that is leaving stores its request, so that the next member to start finds it.
	isIdle := parseMark(s.row.Value).Sweeper == 0
	if *r == newSweep || (*r == quickSweep && isIdle) {
		begun := mark{Cluster: s.Cluster, Sweeper: s.self, IsQuick: *r == quickSweep}
		if s.row, err = writeMark(ctx, s.Marks, s.Kind, s.row, begun); err != nil {
			return err
		}
		*r = noSweep
	}
	found := parseMark(s.row.Value)
	if found.Sweeper == 0 {
		return nil
	}
	s.filter = alarmFilter{list: s.Alarms, isQuick: found.IsQuick}
	if err := s.claim(ctx, found.Sweeper, string(found.After)); err != nil {
		return err
	}
	return s.run(ctx, string(found.After))
}

// span is the keys that follow after, up to and including last. An empty string is the kind's start or end.
type span struct{ after, last string }

// claim stores this member as the sweeper, with its progress. holder is the sweeper that the mark has so far.
func (s *sweeper) claim(ctx context.Context, holder placement.Incarnation, after string) error {
	listing, cancel := context.WithTimeout(ctx, CallTimeout)
	available, err := s.Available(listing)
	cancel()
	if err != nil {
		return fmt.Errorf("list the members: %w", err)
	}
	isTaken := holder != s.self && slices.Contains(available, holder)
	if isTaken || !slices.Contains(available, s.self) {
		return errNotSweeper
	}
	s.claimedAt = time.Now()
	next := mark{Cluster: s.Cluster, Sweeper: s.self, IsQuick: s.filter.isQuick}
	// A quick sweep that a stop has interrupted begins again, because the database may have been restored since.
	if !next.IsQuick {
		next.After = []byte(after)
	}
	return s.store(ctx, next)
}

// store writes the mark, unless another member has. The version alone would not show that: if the table has gone back
// by one write of the mark, another member's next write has the version that this member knows.
func (s *sweeper) store(ctx context.Context, m mark) error {
	row, err := readMark(ctx, s.Marks, s.Kind)
	switch {
	case err != nil:
		return err
	case row != s.row:
		return errNotSweeper
	case row.Value == m.String():
		return nil
	}
	s.row, err = writeMark(ctx, s.Marks, s.Kind, row, m)
	return err
}

// run sweeps the keys that follow after. It then repeats the pages in which a key has failed, until none does. So a key
// that keeps failing delays no other key, and is not forgotten.
func (s *sweeper) run(ctx context.Context, after string) error {
	if !s.filter.isQuick {
		s.Info("sweeping the kind, because its stored work may lack alarms", "kind", s.Kind)
	}
	s.todo = []span{{after: after}}
	for delay := retryDelayMin; ; delay = min(2*delay, retryDelayMax) {
		failures, example, err := s.runRound(ctx)
		if err != nil {
			return err
		}
		if failures == 0 {
			break
		}
		s.Warn("the sweep cannot wake some keys, and will retry them", "kind", s.Kind, "keys", failures, "error", example)
		s.todo, s.failed = s.failed, nil
		ctxtime.Sleep(ctx, delay)
	}
	if err := s.store(ctx, mark{Cluster: s.Cluster}); err != nil {
		return err
	}
	s.hasSweptAll = after == ""
	if !s.filter.isQuick || s.woken > 0 {
		s.Info("swept the kind", "kind", s.Kind, "rows", s.rows, "woken", s.woken)
	}
	return nil
}

// runRound sweeps all of s.todo, and adds the pages with failures to s.failed.
func (s *sweeper) runRound(ctx context.Context) (failures int, example string, _ error) {
	for len(s.todo) > 0 {
		if time.Since(s.claimedAt) >= checkInterval {
			if err := s.claim(ctx, s.self, s.sweptUpTo()); err != nil {
				return 0, "", err
			}
		}
		current := &s.todo[0]
		result, err := s.sweepPage(ctx, current.after)
		if err != nil {
			return 0, "", err
		}
		s.rows += result.Rows
		s.woken += result.Woken
		// Rows may have been added since a span's page was read, so a span can take several pages.
		isFinished := result.Next == "" || (current.last != "" && result.Next >= current.last)
		if result.Failures > 0 {
			failures, example = failures+result.Failures, result.Failure.Error()
			failed := span{current.after, result.Next}
			if isFinished {
				failed.last = current.last
			}
			s.failed = append(s.failed, failed)
		}
		current.after = result.Next
		if isFinished {
			s.todo = s.todo[1:]
		}
	}
	return failures, example, nil
}

// sweepPage wakes those keys of a page that may lack their alarms.
func (s *sweeper) sweepPage(ctx context.Context, after string) (Result, error) {
	return WakePage(ctx, func(scanning context.Context) (Page, error) {
		page, err := s.Scan(scanning, after)
		page.isUrgent = s.filter.isQuick
		if err == nil {
			page.Needs, err = s.filter.apply(ctx, page.Needs) // a million alarms may take longer than a scan may
		}
		return page, err
	})
}

// sweptUpTo returns the key after which another member would have to continue.
func (s *sweeper) sweptUpTo() string {
	if len(s.failed) > 0 {
		return s.failed[0].after
	}
	return s.todo[0].after
}
