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

// This file sweeps a kind once after a restore of berth. A member belongs to one cluster for all its life, so each
// member reads the kind's mark when it has joined:
//
//	The mark has                                          The member
//	this cluster, and no sweeper                          has nothing to do
//	this cluster, and a sweeper that is available         reads the mark again later
//	this cluster, and a sweeper that has died or leaves   continues that sweep
//	another cluster or none, and this one is restored     sweeps
//	another cluster or none otherwise                     stores this cluster
//
// A member stores itself as the sweeper before it sweeps. Each write of the mark checks the row's version, so only one
// of several members succeeds. A lock would not do, because a restored cluster grants none for minutes.

const (
	// checkInterval is how often the sweeper stores its progress, and the other members check that it is available.
	checkInterval = 5 * time.Second
	// The delay after a failure doubles between these limits.
	retryDelayMin, retryDelayMax = time.Second, 5 * time.Minute
)

// Member is a member that can sweep a kind.
type Member struct {
	Kind    string
	Cluster string // the cluster's ID
	Marks   Marks

	// Incarnation returns the member's current incarnation, or zero.
	Incarnation func() placement.Incarnation
	// Available returns the incarnations that are live and not cordoned.
	Available func(context.Context) ([]placement.Incarnation, error)
	// SweepPage returns the result of [WakePage] for the page that follows a key, or for the first page.
	SweepPage func(ctx context.Context, after string) (Result, error)

	Info, Warn func(message string, args ...any)
}

// errNotSweeper indicates that another member sweeps, or should.
var errNotSweeper = errors.New("this member is not the sweeper")

// AfterRestore returns once the kind needs no sweep in this cluster, or ctx is done. It retries all failures.
func (m *Member) AfterRestore(ctx context.Context) {
	for delay := retryDelayMin; ; {
		err := m.sweepIfNeeded(ctx)
		switch {
		case err == nil || ctx.Err() != nil:
			return
		case errors.Is(err, errNotSweeper):
			ctxtime.Sleep(ctx, checkInterval)
		default:
			m.Warn("cannot check or sweep the kind for a restore of berth, and will retry", "kind", m.Kind, "error", err)
			ctxtime.Sleep(ctx, delay)
			delay = min(2*delay, retryDelayMax)
		}
	}
}

func (m *Member) sweepIfNeeded(ctx context.Context) error {
	reading, cancel := context.WithTimeout(ctx, CallTimeout)
	row, err := m.Marks.ReadMark(reading, MarkRow(m.Kind))
	cancel()
	if err != nil {
		return fmt.Errorf("read the row %s: %w", MarkRow(m.Kind), err)
	}
	found := parseMark(row.Value)
	s := &sweeper{Member: m, self: m.Incarnation(), version: row.Version}
	wasRestored := placement.Epoch(s.self).Generation() > 0
	switch {
	case found.Cluster == m.Cluster && found.Sweeper == 0:
		return nil
	case s.self == 0:
		return errNotSweeper
	case found.Cluster != m.Cluster && !wasRestored:
		return s.adopt(ctx, found)
	case found.Cluster != m.Cluster:
		found = mark{}
	}
	if err := s.claim(ctx, found.Sweeper, string(found.After)); err != nil {
		return err
	}
	return s.run(ctx, string(found.After))
}

// sweeper is one incarnation's attempt to sweep.
type sweeper struct {
	*Member
	self      placement.Incarnation
	version   int64 // of the mark's row
	claimedAt time.Time

	todo, failed []span // of the current round, in the order of their keys
	rows, woken  int
}

// span is the keys that follow after, up to and including last. An empty string is the kind's start or end.
type span struct{ after, last string }

// adopt stores this cluster in the mark, without a sweep. The cluster was never restored, so it has lost no alarm. The
// table is new, comes from a release without marks, or is a copy, as for staging. A copy's jobs belong to the original.
func (s *sweeper) adopt(ctx context.Context, found mark) error {
	if err := s.store(ctx, mark{Cluster: s.Cluster}); err != nil {
		return err
	}
	if found.Cluster != "" {
		s.Warn("the table comes from another cluster, so its rows can reject this cluster's epochs, and its stored jobs do not start; "+
			`for a development copy, reset the epochs and then sweep: see "After berth dev reset" in berth's docs/database.md`, "kind", s.Kind)
	}
	return nil
}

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
	return s.store(ctx, mark{Cluster: s.Cluster, Sweeper: s.self, After: []byte(after)})
}

func (s *sweeper) store(ctx context.Context, m mark) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	isWritten, err := s.Marks.WriteMark(ctx, MarkRow(s.Kind), Row{Version: s.version, Value: m.String()})
	if err != nil {
		return fmt.Errorf("write the row %s: %w", MarkRow(s.Kind), err)
	}
	if !isWritten {
		return errNotSweeper
	}
	s.version++
	return nil
}

// run sweeps the keys that follow after. It then repeats the pages in which a key has failed, until none does. So a key
// that keeps failing delays no other key, and is not forgotten.
func (s *sweeper) run(ctx context.Context, after string) error {
	s.Info("sweeping the kind, because the cluster was restored", "kind", s.Kind)
	s.todo = []span{{after: after}}
	for delay := retryDelayMin; ; delay = min(2*delay, retryDelayMax) {
		failures, example, err := s.runRound(ctx)
		if err != nil {
			return err
		}
		if failures == 0 {
			break
		}
		s.Warn("the sweep after a restore cannot wake some keys, and will retry them", "kind", s.Kind, "keys", failures, "error", example)
		s.todo, s.failed = s.failed, nil
		ctxtime.Sleep(ctx, delay)
	}
	if err := s.store(ctx, mark{Cluster: s.Cluster}); err != nil {
		return err
	}
	s.Info("swept the kind", "kind", s.Kind, "rows", s.rows, "woken", s.woken)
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
		result, err := s.SweepPage(ctx, current.after)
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

// sweptUpTo returns the key after which another member would have to continue.
func (s *sweeper) sweptUpTo() string {
	if len(s.failed) > 0 {
		return s.failed[0].after
	}
	return s.todo[0].after
}
