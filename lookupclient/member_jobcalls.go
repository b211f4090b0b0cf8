package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/berth/berth/internal/keywork/jobcalls"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file connects the member's stream to package jobcalls, which serves the command berth job.

// newJobHost returns the host for the member's calls of berth job. It has no kinds if the member has no jobs.
func (m *Member) newJobHost() *jobcalls.Host {
	host := &jobcalls.Host{Kinds: slices.Sorted(maps.Keys(m.config.Kinds))}
	host.Table, host.Runner = m.work.Tables(), m.work.Runner()
	if m.config.linked == nil {
		host.Kinds = slices.DeleteFunc(host.Kinds, func(name string) bool {
			return m.newStateTable(name, m.config.Kinds[name]) == nil
		})
	}
	host.WithKey = func(
		ctx context.Context, id placement.Identity, epoch placement.Epoch, work func(context.Context) error,
	) error {
		// A repair takes no turn, because its writes need one.
		var isStopping bool
		err := m.Subscribe(ctx, id, epoch, func(subscribed context.Context, a *Activation) error {
			defer func() { isStopping = subscribed.Err() != nil && ctx.Err() == nil }()
			if row := a.jobRow(); row != nil {
				if err := row.Load(subscribed); err != nil {
					return err
				}
			}
			return work(subscribed)
		})
		if err == nil || errors.Is(err, runner.ErrMayBeDropped) {
			return err
		}
		if isStopping || errors.Is(err, ErrGone) {
			return fmt.Errorf("%w: %v", jobcalls.ErrKeyStopped, err)
		}
		return err
	}
	return host
}

// handleJobCall serves a call off the loop, so that no keepalive waits for the database. The leader limits the open calls.
func (l *memberLoop) handleJobCall(call *apiv1.JobCall) {
	stream := l.stream // the call's ID means nothing on a later one
	l.m.tasks.Go(func() {
		reply := l.jobHost.Serve(l.m.ctx, call)
		stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_JobReply{JobReply: reply}})
	})
}
