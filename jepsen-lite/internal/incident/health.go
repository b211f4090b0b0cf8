package incident

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
)

var errNoCheck = errors.New("the members have no health check in this incident")

// checkedDatabase is a Database that supports a health check.
type checkedDatabase interface {
	check(ctx context.Context, member string) error
}

// StartHealthCheck gives a member the health check of a Go service, if db belongs to a [SickProcess]
// incident that has not begun. The check runs until the member stops.
func StartHealthCheck(ctx context.Context, m *lookupclient.Member, db Database) {
	member := jobMember{private.Of(m).Health()}
	checked, ok := db.(checkedDatabase)
	check := func(ctx context.Context) error { return checked.check(ctx, string(member.Name())) }
	if !ok || check(ctx) != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	// These members have no HTTP port, so the database reports what a peer's check would find.
	probe := func(ctx context.Context, p healthcheck.Peer) (bool, error) {
		return checked.check(ctx, string(p.Name)) == nil, nil
	}
	go healthcheck.NewMonitor(member, check, probe).Run(ctx)
	go func() {
		<-m.Done()
		cancel()
	}()
}

// jobMember hands over only jobs and reminders. For the other kinds, the checkers need each call that
// places an identity in the history, and a handover does not record its calls.
type jobMember struct{ healthcheck.Member }

func (m jobMember) SharedKinds(ctx context.Context) ([]healthcheck.Kind, error) {
	kinds, err := m.Member.SharedKinds(ctx)
	isOther := func(k healthcheck.Kind) bool { return k.Name != JobKind && k.Name != ReminderKind }
	return slices.DeleteFunc(kinds, isOther), err
}

func (s *Stage) check(_ context.Context, member string) error {
	if s.incident.Kind != SickProcess {
		return errNoCheck
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.members[member].unreachable {
		return errUnreachable
	}
	return nil
}

func (r *Remote) check(ctx context.Context, member string) error {
	return r.call(ctx, "check", url.Values{"member": {member}})
}
