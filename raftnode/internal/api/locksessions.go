package api

import (
	"context"
	"errors"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/leader/locktimer"
	"github.com/berth/berth/snapshot"
)

// sessionTTLDefault is the TTL of a lock session whose request sets none.
const sessionTTLDefault = 15 * time.Second

// OpenSession opens a lock session.
func (s *lockService) OpenSession(ctx context.Context, req *apiv1.OpenSessionRequest) (*apiv1.OpenSessionResponse, error) {
	c, err := openCommand(req.Ttl, req.Holder, req.Owner, req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	session, remembered, err := openSession(ctx, t, c)
	if err == nil && remembered {
		_, _, err = keepSession(ctx, t, session.ID)
	}
	if err != nil {
		return nil, err
	}
	return &apiv1.OpenSessionResponse{Session: sessionMessage(t, t.Group.View(), session), Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// openCommand validates a new session and returns the command that opens it.
func openCommand(ttl *durationpb.Duration, holder, owner string, retry *apiv1.Retry) (c fsm.Command, err error) {
	if c, err = apimsg.RequestOf(retry); err != nil {
		return c, err
	}
	session := placement.Session{TTL: sessionTTLDefault, Holder: holder, Owner: owner}
	if ttl != nil {
		session.TTL = ttl.AsDuration()
	}
	if err := session.Validate(); err != nil {
		return c, apimsg.Invalid("%v", err)
	}
	c.Body = &fsm.OpenSession{Session: session}
	return c, nil
}

// openSession proposes c. The command is proposed after the request arrived and commits in this
// term, so it confirms leadership just as a keepalive does. That is not true of a deduplicated
// result: if remembered is set, the caller must renew the session before it responds.
func openSession(ctx context.Context, t serving.Leader, c fsm.Command) (session placement.Session, remembered bool, err error) {
	if err := t.AwaitOwnership(ctx); err != nil {
		return placement.Session{}, false, err
	}
	r, err := t.Propose(ctx, c)
	if err == nil {
		err = lockError(t, "", &r)
	}
	if err != nil {
		return placement.Session{}, false, err
	}
	session = c.Body.(*fsm.OpenSession).Session
	session.ID = r.Session
	if opened, ok := t.Group.View().Session(r.Session); ok {
		session.Caller = opened.Caller
	}
	return session, r.Remembered, nil
}

func sessionMessage(t serving.Leader, v *snapshot.View, s placement.Session) *apiv1.Session {
	m := &apiv1.Session{
		Id: uint64(s.ID), Ttl: durationpb.New(s.TTL), Holder: s.Holder, Owner: s.Owner, Claims: uint32(v.SessionClaimCount(s.ID)),
		Caller: s.Caller,
	}
	if t.Driver != nil {
		m.LeaseLeft = durationpb.New(t.Driver.Locks.SessionLeft(s))
	}
	return m
}

// KeepSession renews a session's lease for another TTL.
func (s *lockService) KeepSession(ctx context.Context, req *apiv1.KeepSessionRequest) (*apiv1.KeepSessionResponse, error) {
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	id := placement.SessionID(req.Session)
	ttl, lost, err := keepSession(ctx, t, id)
	if err != nil {
		return nil, err
	}
	return &apiv1.KeepSessionResponse{Ttl: durationpb.New(ttl), Lost: lostMessage(id, lost)}, nil
}

// lostMessage lists the claims that a session has lost.
func lostMessage(id placement.SessionID, lost []snapshot.Lock) (all []*apiv1.LostLock) {
	for _, l := range lost {
		for c := range l.Claims() {
			if c.Session == id {
				all = append(all, &apiv1.LostLock{Name: l.Name, Token: uint64(c.Token)})
			}
		}
	}
	return all
}

func keepSession(ctx context.Context, t serving.Leader, id placement.SessionID) (time.Duration, []snapshot.Lock, error) {
	if err := t.CheckSession(ctx, id); err != nil {
		return 0, nil, err
	}
	ttl, lost, err := t.Driver.Locks.KeepSession(ctx, id)
	if errors.Is(err, locktimer.ErrSessionOver) {
		return 0, nil, sessionEnded(id)
	}
	if err != nil {
		return 0, nil, apimsg.OutcomeError(err)
	}
	return ttl, lost, nil
}

func sessionEnded(id placement.SessionID) error {
	return apimsg.Errorf(apiv1.ReasonLockLost, map[string]string{"session": strconv.FormatUint(uint64(id), 10)},
		"session %d has ended and holds no lock: its lease expired, it was closed, or it never existed", id)
}

// CloseSession closes a lock session.
func (s *lockService) CloseSession(ctx context.Context, req *apiv1.CloseSessionRequest) (*apiv1.CloseSessionResponse, error) {
	c, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if err := t.CheckRestoreSession(ctx, placement.SessionID(req.Session)); err != nil {
		return nil, err
	}
	c.Body = &fsm.CloseSession{Session: placement.SessionID(req.Session)}
	r, err := t.Propose(ctx, c)
	if err != nil {
		return nil, err
	}
	if r.Verdict == placement.Denied {
		return nil, t.ForeignSession(ctx, placement.SessionID(req.Session))
	}
	if r.Verdict == placement.SessionGone {
		return nil, sessionEnded(placement.SessionID(req.Session))
	}
	if err := lockError(t, "", &r); err != nil {
		return nil, err
	}
	return &apiv1.CloseSessionResponse{Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// ListSessions returns a page of the open sessions. The page token is the last session ID of the
// previous page.
func (s *lockService) ListSessions(ctx context.Context, req *apiv1.ListSessionsRequest) (*apiv1.ListSessionsResponse, error) {
	size := apimsg.PageSize(req.PageSize, apimsg.PageDefault)
	var above uint64
	if req.PageToken != "" {
		var err error
		if above, err = strconv.ParseUint(req.PageToken, 10, 64); err != nil {
			return nil, apimsg.Invalid("invalid page token: must be the next_page_token of ListSessions")
		}
	}
	t, v, err := s.LeaderQueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListSessionsResponse{Read: s.QueryInfo(ctx, req, v)}
	for x := range v.Sessions(placement.SessionID(above)) {
		if len(resp.Sessions) == size {
			resp.NextPageToken = strconv.FormatUint(resp.Sessions[size-1].Id, 10)
			break
		}
		resp.Sessions = append(resp.Sessions, sessionMessage(t, v, x))
	}
	return resp, nil
}
