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

// linkedJobs is what the agent provides in place of a Go State, because its jobs are in another process.
type linkedJobs struct {
	runner *runner.Runner
	load   func(context.Context, *Activation) error
}

// SetLinkedJobs makes the member serve the calls of berth job for all its kinds, from the agent's table and runner. load
// must make that runner know the entries of an activation.
func (p privateMemberConfig) SetLinkedJobs(
	runner *runner.Runner, load func(context.Context, *Activation) error,
) {
	p.c.linkedJobs = &linkedJobs{runner, load}
}

// newJobHost returns the host for the member's calls of berth job. It has no kinds if the member has no jobs.
func (m *Member) newJobHost() *jobcalls.Host {
	host := &jobcalls.Host{Kinds: slices.Sorted(maps.Keys(m.config.Kinds))}
	load := func(context.Context, *Activation) error { return nil } // a Go State loads in Kind.Activate
	if linked := m.config.linkedJobs; linked != nil {
		host.Table, host.Runner, load = m.work.Tables(), linked.runner, linked.load
	} else {
		host.Table = m.work.Tables()
		host.Runner, _ = m.table.jobRunner()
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
			if err := load(subscribed, a); err != nil {
				return err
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
