package api

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/admission"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// lockService implements the Locks and Sessions services.
type lockService struct {
	apiv1.UnimplementedLocksServer
	apiv1.UnimplementedSessionsServer
	*serving.Base
	admission *admission.Control
}

// claimsPerLock is how many claims a response about one lock includes, and claimsPerListedLock how
// many each lock in a list includes.
const claimsPerLock, claimsPerListedLock = 100, 10

// lockError converts the rejection of a session or lock command to an API error. It returns nil if
// the command succeeded.
func lockError(t serving.Leader, name string, r *fsm.Result) error {
	switch r.Verdict {
	case placement.LockHeld:
		l, _ := t.Group.View().Lock(name)
		return lockHeld(t, l, 0)
	case placement.LockMismatch:
		return lockMismatch(t, name, r)
	case placement.LockNotFound:
		return apimsg.Errorf(apiv1.ReasonLockNotFound, map[string]string{"lock": name}, "lock %.80q has no holder and no waiter", name)
	case placement.NotHolder:
		return lockLost(name, r.Token, "there is no such claim")
	case placement.LockLost:
		return lockLost(name, r.Token, "it was broken; release it before acquiring it again")
	case placement.SessionGone:
		return apimsg.Errorf(apiv1.ReasonLockLost, map[string]string{"lock": name},
			"the session has ended: its lease expired, it was closed, or it never existed")
	case placement.LimitReached:
		return apimsg.Errorf(apiv1.ReasonLimitReached, nil,
			"a lock table is full: the limits are %d sessions, %d claims in total, %d per lock and %d per session",
			snapshot.SessionsMax, snapshot.ClaimsMax, snapshot.LockClaimsMax, snapshot.SessionClaimsMax)
	}
	return apimsg.VerdictError(placement.Identity{}, r)
}

// lockMismatch returns the error for a lock that is in use with a different mode or size. The
// message explains the conflict, because waiting would not resolve it. It describes the current
// view, which may be newer than the rejection.
func lockMismatch(t serving.Leader, name string, r *fsm.Result) error {
	data := map[string]string{"lock": name}
	l, ok := t.Group.View().Lock(name)
	how := "it has since become free"
	switch {
	case r.Token != 0:
		how = "the session already has a claim with a different mode or size"
	case ok && l.Use.Permits > 0:
		how = fmt.Sprintf("it is a semaphore of size %d", l.Use.Permits)
		data["permits"] = strconv.FormatUint(uint64(l.Use.Permits), 10)
	case ok:
		how = "it is not a semaphore"
		data["permits"] = "0"
	}
	return apimsg.Errorf(apiv1.ReasonLockHeld, data, "lock %.80q is in use with a different mode or size: %s", name, how)
}

// claimMismatch returns the error for releasing a claim that the session does not have. If only the
// token is wrong, the lock is not lost, and the error includes the correct token.
func claimMismatch(t serving.Leader, req *apiv1.ReleaseLockRequest) error {
	c, held, ok := t.Group.View().ClaimOf(placement.SessionID(req.Session), req.Name)
	if !ok {
		return lockLost(req.Name, placement.Epoch(req.Token), fmt.Sprintf("session %d has no claim to it", req.Session))
	}
	does := "holds"
	if !held {
		does = "waits for"
	}
	return apimsg.Errorf(apiv1.ReasonLockLost, map[string]string{"lock": req.Name, "ownToken": strconv.FormatUint(uint64(c.Token), 10)},
		"session %d %s lock %.80q with token %d, not %d; nothing was changed", req.Session, does, req.Name, c.Token, req.Token)
}

func lockLost(name string, token placement.Epoch, why string) error {
	data := map[string]string{"lock": name}
	if token != 0 {
		data["token"] = strconv.FormatUint(uint64(token), 10)
	}
	return apimsg.Errorf(apiv1.ReasonLockLost, data, "the caller does not hold lock %.80q: %s", name, why)
}

// lockHeld returns a LOCK_HELD error that names the oldest holder. l may be newer than the
// rejection, so it may have no holder. The caller's own claim, if any, is not counted among the
// waiters.
func lockHeld(t serving.Leader, l snapshot.Lock, own placement.Epoch) error {
	data := map[string]string{"lock": l.Name}
	text := "was held, but has since been released"
	for c := range l.Claims() {
		m := claimMessage(t, t.Group.View(), l.Name, c, true)
		data["token"], data["session"], data["holder"] = strconv.FormatUint(m.Token, 10), strconv.FormatUint(m.Session, 10), m.Holder
		data["left"] = m.Left.AsDuration().Round(time.Millisecond).String()
		text = fmt.Sprintf("is held by %q (session %d), whose lease expires in %v unless it is renewed",
			m.Holder, m.Session, m.Left.AsDuration().Round(100*time.Millisecond))
		if c.Lost != placement.LockKept {
			text = fmt.Sprintf("is in its lock-delay for another %v, because its holder was lost (%v)",
				m.Left.AsDuration().Round(100*time.Millisecond), c.Lost)
		}
		break
	}
	if n := l.Use.Held - 1; n > 0 {
		text += fmt.Sprintf(" and %d more", n)
	}
	others := l.Use.Waiting
	if _, held, ok := l.Claim(own); ok && !held {
		others--
	}
	if others > 0 {
		text += fmt.Sprintf("; %d waiting", others)
	}
	return apimsg.Errorf(apiv1.ReasonLockHeld, data, "the lock %.80q %s", l.Name, text)
}

// unclaimedLockError returns the error for a lock without claims in v. That is LOCK_NOT_FOUND, or
// LOCK_HELD after a restore while holders in the previous cluster may still rely on their locks.
func unclaimedLockError(t serving.Leader, v *snapshot.View, name string) error {
	former, c, held := fsm.FormerHolders(v)
	if !held {
		return lockError(t, name, &fsm.Result{Verdict: placement.LockNotFound})
	}
	if t.Driver == nil { // a stale read
		return apimsg.Errorf(apiv1.ReasonLockHeld, map[string]string{"lock": name},
			"lock %.80q cannot be granted yet: "+
				"the cluster was restored, and holders in the previous cluster may rely on their locks", name)
	}
	left := claimMessage(t, v, former, c, true).Left.AsDuration()
	if c.Lost == placement.LockKept {
		left += lease.Stretch(c.Delay)
	}
	text := fmt.Sprintf("lock %.80q cannot be granted for another %v: "+
		"the cluster was restored, and holders in the previous cluster may rely on their locks until then. "+
		"If all of them have exited, end the wait with: berth lock release %s --session %d",
		name, left.Round(100*time.Millisecond), safetext.Shell(former), c.Session)
	return apiv1.Status(apiv1.ReasonLockHeld, text, map[string]string{"lock": name}, left).Err()
}

// RenewLock renews the session that holds a lock.
func (s *lockService) RenewLock(ctx context.Context, req *apiv1.RenewLockRequest) (*apiv1.RenewLockResponse, error) {
	if err := validateLockName(req.Name); err != nil {
		return nil, err
	}
	if req.Session == 0 { // LOCK_LOST would make the caller stop, although it may hold the lock
		return nil, apimsg.Invalid("session is required: pass the session that acquired the lock")
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	id := placement.SessionID(req.Session)
	ttl, lostLocks, err := keepSession(ctx, t, id)
	if err != nil {
		return nil, err
	}
	c, held, ok := t.Group.View().ClaimOf(id, req.Name)
	switch {
	case !ok, req.Token != 0 && uint64(c.Token) != req.Token:
		return nil, lockLost(req.Name, placement.Epoch(req.Token), "the session has no such claim")
	case c.Lost != placement.LockKept:
		return nil, lockLost(req.Name, c.Token, "it was "+c.Lost.String())
	case !held:
		return nil, lockLost(req.Name, c.Token, "the session is still waiting for it")
	}
	return &apiv1.RenewLockResponse{Token: uint64(c.Token), Ttl: durationpb.New(ttl), Lost: lostMessage(id, lostLocks)}, nil
}

func validateLockName(name string) error {
	if err := placement.ValidateLockName(name); err != nil {
		return apimsg.Invalid("%v", err)
	}
	return nil
}

// ReleaseLock releases a claim, whether it holds the lock or waits for it.
func (s *lockService) ReleaseLock(ctx context.Context, req *apiv1.ReleaseLockRequest) (*apiv1.ReleaseLockResponse, error) {
	c, err := releaseCommand(req)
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
	r, err := t.Propose(ctx, c)
	if err != nil {
		return nil, err
	}
	return s.finishRelease(ctx, t, req, &r)
}

func releaseCommand(req *apiv1.ReleaseLockRequest) (fsm.Command, error) {
	c, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return c, err
	}
	cancels, err := apimsg.RequestOf(&apiv1.Retry{RequestId: req.Cancels})
	c.Body = &fsm.ReleaseLock{
		Name: req.Name, Session: placement.SessionID(req.Session), Token: placement.Epoch(req.Token),
		WaitingAlone: req.WaitingAlone, Cancels: cancels.Request,
	}
	return c, err
}

// finishRelease continues after the release was applied with the result r.
func (s *lockService) finishRelease(
	ctx context.Context, t serving.Leader, req *apiv1.ReleaseLockRequest, r *fsm.Result,
) (*apiv1.ReleaseLockResponse, error) {
	if r.Verdict == placement.Denied {
		return nil, t.ForeignSession(ctx, placement.SessionID(req.Session))
	}
	if r.Verdict == placement.LockGranted {
		return nil, apimsg.Errorf(apiv1.ReasonLockHeld, map[string]string{"lock": req.Name},
			"lock %.80q was granted in the meantime and remains held", req.Name)
	}
	if r.Verdict == placement.NotHolder {
		return nil, claimMismatch(t, req)
	}
	if err := lockError(t, req.Name, r); err != nil {
		return nil, err // leave the session open: it may hold the lock that the caller meant
	}
	if req.Close {
		if _, err := t.Propose(ctx, fsm.Command{Body: &fsm.CloseSession{Session: placement.SessionID(req.Session)}}); err != nil {
			return nil, apimsg.PartialFailureError(err)
		}
	}
	return &apiv1.ReleaseLockResponse{Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// BreakLock forcibly takes a lock from its holders.
func (s *lockService) BreakLock(ctx context.Context, req *apiv1.BreakLockRequest) (*apiv1.BreakLockResponse, error) {
	c, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	c.Body = &fsm.BreakLock{Name: req.Name, Token: placement.Epoch(req.Token)}
	r, err := t.Propose(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := lockError(t, req.Name, &r); err != nil {
		return nil, err
	}
	v := t.Group.View()
	resp := &apiv1.BreakLockResponse{Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, v)}
	l, ok := v.Lock(req.Name)
	if !ok {
		return resp, nil
	}
	resp.Lock = lockMessage(t, v, l, claimsPerLock)
	for c, held := range l.Claims() {
		if !held {
			break
		}
		if c.Lost != placement.LockKept {
			left := claimMessage(t, v, l.Name, c, held).Left
			if resp.FreeIn == nil || left.AsDuration() > resp.FreeIn.AsDuration() {
				resp.FreeIn = left
			}
		}
	}
	return resp, nil
}

// GetLock returns one lock.
func (s *lockService) GetLock(ctx context.Context, req *apiv1.GetLockRequest) (*apiv1.GetLockResponse, error) {
	if err := validateLockName(req.Name); err != nil {
		return nil, err
	}
	t, v, err := s.LeaderQueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	l, ok := v.Lock(req.Name)
	if !ok {
		return nil, markStale(unclaimedLockError(t, v, req.Name), req, v)
	}
	return &apiv1.GetLockResponse{Lock: lockMessage(t, v, l, claimsPerLock), Read: s.QueryInfo(ctx, req, v)}, nil
}

// ListLocks returns a page of the locks. The page token is the last name of the previous page.
func (s *lockService) ListLocks(ctx context.Context, req *apiv1.ListLocksRequest) (*apiv1.ListLocksResponse, error) {
	size := apimsg.PageSize(req.PageSize, apimsg.PageDefault)
	if req.PageToken != "" && placement.ValidateLockName(req.PageToken) != nil {
		return nil, apimsg.Invalid("invalid page token: must be the next_page_token of ListLocks")
	}
	t, v, err := s.LeaderQueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListLocksResponse{Read: s.QueryInfo(ctx, req, v)}
	after := req.PageToken
	if req.Prefix > after { // Locks starts above its argument, so a lock with exactly this name needs a lookup
		after = req.Prefix
		if l, ok := v.Lock(req.Prefix); ok {
			resp.Locks = append(resp.Locks, lockMessage(t, v, l, claimsPerListedLock))
		}
	}
	for l := range v.Locks(after) {
		if !strings.HasPrefix(l.Name, req.Prefix) {
			break
		}
		if len(resp.Locks) == size {
			resp.NextPageToken = resp.Locks[size-1].Name
			break
		}
		resp.Locks = append(resp.Locks, lockMessage(t, v, l, claimsPerListedLock))
	}
	return resp, nil
}

// lockMessage converts a lock, including at most the given number of claims.
func lockMessage(t serving.Leader, v *snapshot.View, l snapshot.Lock, claims int) *apiv1.Lock {
	out := &apiv1.Lock{Name: l.Name, Permits: l.Use.Permits, Held: uint32(l.Use.Held), Waiting: uint32(l.Use.Waiting)}
	for c, held := range l.Claims() {
		if len(out.Claims) == claims {
			break
		}
		out.Claims = append(out.Claims, claimMessage(t, v, l.Name, c, held))
	}
	return out
}

func claimMessage(t serving.Leader, v *snapshot.View, name string, c placement.Claim, held bool) *apiv1.LockClaim {
	s, open := v.Session(c.Session)
	out := &apiv1.LockClaim{
		Token: uint64(c.Token), Session: uint64(c.Session), Holder: s.Holder, Mode: apiv1.LockMode_Name(c.Mode), Held: held,
		Lost: apiv1.LockClaim_Loss(c.Lost),
	}
	if index, ok := v.Cluster.IndexOf(c.Token); ok {
		_, latest := v.When(index)
		out.Claimed = apimsg.Timestamp(latest)
	}
	switch {
	case t.Driver == nil: // a stale read
	case c.Lost != placement.LockKept:
		out.Left = durationpb.New(t.Driver.Locks.DelayLeft(name, c))
	case open:
		out.Left = durationpb.New(t.Driver.Locks.SessionLeft(s))
	}
	return out
}
