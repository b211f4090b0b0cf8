package serving

import (
	"context"
	"strconv"
	"strings"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
)

// This file ties sessions and incarnations to their callers. The state machine checks commands.
// Renewals are not commands, so they are checked here, against the leader's view.

// CommandCaller returns the value for a command's Caller. It is empty without TLS, and while a
// server may be too old to apply such a command. The error is a status or the error of a proposal.
func (t Leader) CommandCaller(ctx context.Context) (string, error) {
	c := access.CallerOf(ctx)
	if c.ID == "" && !c.Unknown {
		return "", nil
	}
	if reached, err := t.reachLevel(ctx, fsm.CallerLevel, "ownership"); !reached {
		return "", err
	}
	return callerName(ctx)
}

// AwaitOwnership must precede a command that creates a session or an incarnation, which would have no
// owner for as long as it lasts. With TLS, it waits until it is known whether the servers support
// owners, and returns NO_LEADER if that takes too long.
func (t Leader) AwaitOwnership(ctx context.Context) error {
	if access.CallerOf(ctx).ID == "" || t.Group.View().Cluster.FeatureLevel >= fsm.CallerLevel {
		return nil
	}
	t.AwaitRegistrations(ctx, fsm.CallerLevel)
	c := t.Census()
	if missing := c.Unregistered(); len(missing) > 0 && !c.RulesOut(fsm.CallerLevel) {
		return apimsg.Errorf(apiv1.ReasonNoLeader, nil,
			"the cluster is still forming, and cannot record an owner until all servers have registered; "+
				"nothing was changed. Start or remove: %s",
			strings.Join(missing, ", "))
	}
	return nil
}

// callerName returns the caller's ID. It fails if the forwarding server named no caller, because an
// empty name would pass every check.
func callerName(ctx context.Context) (string, error) {
	c := access.CallerOf(ctx)
	if c.Unknown {
		return "", apimsg.Errorf(apiv1.ReasonUnsupportedVersion, nil,
			"the server that forwarded the call has not named its caller; nothing was changed")
	}
	return c.ID, nil
}

// mayUse reports whether the caller may act on what belongs to owner.
func mayUse(ctx context.Context, owner string) bool {
	caller, err := callerName(ctx)
	return owner == "" || (err == nil && placement.MayUse(caller, owner))
}

// CheckSession returns PERMISSION_DENIED if a session belongs to another caller.
func (t Leader) CheckSession(ctx context.Context, id placement.SessionID) error {
	if s, _ := t.Group.View().Session(id); !mayUse(ctx, s.Caller) {
		return t.ForeignSession(ctx, id)
	}
	return t.CheckRestoreSession(ctx, id)
}

// CheckRestoreSession returns PERMISSION_DENIED if id is the session that stands for the lock
// holders from before a restore, and the caller has a role below operator or is limited to kinds.
// That session has no owner, and ending it early can give any lock two holders, so the call is audited.
func (t Leader) CheckRestoreSession(ctx context.Context, id placement.SessionID) error {
	if _, claim, held := fsm.FormerHolders(t.Group.View()); !held || claim.Session != id {
		return nil
	}
	return access.Require(ctx, "changing the wait for locks after a restore", role.Operator)
}

// ForeignSession returns the error for using another caller's session.
func (t Leader) ForeignSession(ctx context.Context, id placement.SessionID) error {
	data, owner := map[string]string{"session": strconv.FormatUint(uint64(id), 10), "caller": access.CallerOf(ctx).ID}, "another caller"
	if s, open := t.Group.View().Session(id); open {
		data["owner"], owner = s.Caller, strconv.Quote(s.Caller)
	}
	return apimsg.Errorf(apiv1.ReasonPermissionDenied, data,
		"session %d belongs to %s, not to %q; nothing was changed. "+
			"An operator can take a lock from its holder with: berth lock break", id, owner, data["caller"])
}

// CheckIncarnation returns PERMISSION_DENIED if a live incarnation belongs to another caller, or hosts
// a kind that the caller may not use. The caller's certificate may have changed since the Join.
func (t Leader) CheckIncarnation(ctx context.Context, inc placement.Incarnation) error {
	m := t.Group.View().Incarnation(inc)
	if m == nil || !m.State.Alive() {
		return nil
	}
	if !mayUse(ctx, m.Caller) {
		return ForeignMember(ctx, m)
	}
	c := access.CallerOf(ctx)
	return c.AuthorizeHost(string(m.ID), m.Kinds)
}

// ForeignMember returns the error for resuming another caller's incarnation m, or taking its name.
func ForeignMember(ctx context.Context, m *placement.Member) error {
	data := map[string]string{"member": string(m.ID), "caller": access.CallerOf(ctx).ID, "owner": m.Caller}
	return apimsg.Errorf(apiv1.ReasonPermissionDenied, data,
		"member %s belongs to %q, not to %q; nothing was changed. "+
			"The name is free once that member has left or expired. An operator can end it with: berth member expire %s",
		m.ID, m.Caller, data["caller"], m.ID)
}
