package incident

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// The errors of the database.
var (
	errUnreachable = errors.New("the database is unreachable")
	errCorrupt     = errors.New("the job's state is corrupt")
)

// memberState is the condition of a member's process.
type memberState struct {
	loads int // since the process started
	// doomed is closed by the load that kills the process.
	doomed chan struct{}
	// unreachable indicates that the member cannot write to the database.
	unreachable bool
}

// doom closes m.doomed, unless it is closed.
func (m *memberState) doom() {
	select {
	case <-m.doomed:
	default:
		close(m.doomed)
	}
}

// Load implements [Database].
func (s *Stage) Load(ctx context.Context, member, job string) error {
	key, reminder := strings.CutPrefix(job, ReminderKind+"/")
	if strings.HasPrefix(key, deletedPrefix) && s.hasWritten(job) {
		return lookupclient.ErrNoSuchIdentity
	}
	x := &s.incident
	s.mu.Lock()
	m, begun, active := s.members[member], s.begun, s.activeLocked()
	if !reminder { // it needs neither memory nor a slow query
		m.loads++
	}
	exceedsMemory := x.Kind == OutOfMemory && m.loads > x.Memory
	loadsCulprit := x.Kind == FatalIdentity && job == culprit.String()
	fatal := active && (exceedsMemory || loadsCulprit)
	if fatal {
		m.doom()
	}
	unreachable := m.unreachable
	s.mu.Unlock()
	switch {
	case !begun:
		return nil
	case job == culprit.String() && x.Kind != FatalIdentity:
		return errCorrupt
	case unreachable && x.Symptom == LoadsFail:
		return errUnreachable
	case unreachable && x.Symptom == LoadsHang, fatal && x.Up == 0:
		select {
		case <-s.ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	case x.Kind == ColdStart && !reminder:
		select {
		case s.coldLoads <- struct{}{}:
			time.AfterFunc(x.Load, func() { <-s.coldLoads }) // a running query cannot be canceled
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	ctxtime.Wait(ctx, x.Load)
	return ctx.Err()
}

// Write implements [Database]. To keep the history short, it records only the first write of each
// activation, and the first of each job after a [history.Recovery].
func (s *Stage) Write(_ context.Context, member, job string, epoch uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.members[member].unreachable {
		if s.incident.Kind == SickProcess {
			return nil // the write is lost and the job keeps running, like a handler that responds with 500
		}
		return errUnreachable
	}
	accepted := epoch >= s.epochs[job]
	if epoch != s.epochs[job] || s.waiting[job] {
		s.journal.Record(history.Event{Write: &history.Write{Resource: job, Writer: member, Token: epoch, Accepted: accepted}})
	}
	if accepted {
		s.epochs[job] = epoch
		delete(s.waiting, job)
	}
	return nil
}
