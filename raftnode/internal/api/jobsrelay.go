package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/memberstream"
)

// This file chooses the member for a call that any member of a kind can serve, and converts a member's errors.

// lacksJobCalls follows the name of a member that has not listed a kind in job_kinds.
const lacksJobCalls = "takes no calls of berth job for this kind: " +
	"its State has no jobs, or it uses neither the Go library nor the agent"

// callAnyMember sends a call to one member of a kind after the other, until one succeeds. During a rollout, only some
// members may have the call, and a member may have lost its database. If all fail, it returns the first error.
func (s *jobService) callAnyMember(ctx context.Context, kind string, newCall func() *apiv1.JobCall) (*apiv1.JobReply, error) {
	t, v, err := s.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	var members []*placement.Member
	for m := range v.Members() {
		if m.State.Alive() && slices.Contains(m.Kinds, kind) {
			members = append(members, m)
		}
	}
	// The youngest member comes first, because a rollout replaces it last.
	slices.SortFunc(members, func(a, b *placement.Member) int { return cmp.Compare(b.Incarnation, a.Incarnation) })

	data := map[string]string{"kind": kind}
	var failure, unsupported, disconnected error
	for i, m := range members {
		switch host := s.hosts.Of(m.Incarnation, kind); {
		case ctx.Err() != nil && failure != nil:
		case host != nil:
			call := newCall()
			reply, err := callWithinShare(ctx, host, call, i == len(members)-1)
			if err = jobReplyError(string(m.ID), data, call, reply, err); err == nil {
				return reply, nil
			}
			failure = cmp.Or(failure, err)
		case t.Driver.Attached(m.Incarnation):
			unsupported = apimsg.Errorf(apiv1.ReasonUnsupportedVersion, data, "member %s %s", m.ID, lacksJobCalls)
		default: // as just after an election
			disconnected = apimsg.Errorf(apiv1.ReasonUnsettled, data, "member %s is not connected to the leader", m.ID)
		}
	}
	return nil, cmp.Or(failure, disconnected, unsupported,
		apimsg.Errorf(apiv1.ReasonNoEligibleMember, data, "no member hosts kind %s, and only a member can read its jobs", kind))
}

// callWithinShare makes a call with half of the remaining time, so that a member which hangs leaves time for another.
func callWithinShare(ctx context.Context, host *memberstream.JobHost, call *apiv1.JobCall, isLast bool) (*apiv1.JobReply, error) {
	if deadline, _ := ctx.Deadline(); !isLast {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	return host.Call(ctx, call)
}

// jobReplyError returns the API's error for the results of [memberstream.JobHost.Call], or nil if the call has succeeded.
func jobReplyError(member string, data map[string]string, call *apiv1.JobCall, reply *apiv1.JobReply, err error) error {
	reason, message := apiv1.ReasonMemberFailed, "its reply does not fit the call"
	switch failure := reply.GetError(); {
	case errors.Is(err, memberstream.ErrJobCallsBusy):
		reason, message = apiv1.ReasonOverloaded, err.Error()
	case err != nil:
		message = err.Error()
	case failure != nil:
		message = failure.Message
		// Other reasons describe the servers, and would make a client retry or give up on the cluster.
		switch r := apiv1.Reason(failure.Reason); r {
		case apiv1.ReasonJobNotFound, apiv1.ReasonInvalidArgument, apiv1.ReasonUnsupportedVersion, apiv1.ReasonOutcomeUnknown:
			reason = r
		}
	case fitsJobCall(reply, call):
		return nil
	}
	return apimsg.Errorf(reason, data, "member %s: %s", member, message)
}

func fitsJobCall(reply *apiv1.JobReply, call *apiv1.JobCall) bool {
	switch call.Request.(type) {
	case *apiv1.JobCall_List:
		return reply.GetList() != nil
	case *apiv1.JobCall_Retry:
		return reply.GetRetry() != nil
	case *apiv1.JobCall_Drop:
		return reply.GetDrop() != nil
	}
	return reply.GetSweep() != nil
}
