package api

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// claimsShown and claimsListed are how many claims an answer about one lock shows, and each lock of a list.
const claimsShown, claimsListed = 100, 10

// lockError turns a refusal of a command about sessions and locks into the error of a call; nil when it is no refusal.
func lockError(t tenured, name string, r *fsm.Result) error {
	switch r.Verdict {
	case placement.LockHeld:
		l, _ := t.group.View().Lock(name)
		return lockHeld(t, l, 0)
	case placement.LockMismatch:
		return usedOtherwise(t, name, r)
	case placement.LockNotFound:
		return fail(apiv1.ReasonLockNotFound, map[string]string{"lock": name}, "nobody holds the lock %.80q or waits for it", name)
	case placement.NotHolder:
		return lost(name, r.Token, "there is no such claim to it")
	case placement.LockLost:
		return lost(name, r.Token, "it was broken; give it up before asking for it again")
	case placement.SessionGone:
		return fail(apiv1.ReasonLockLost, map[string]string{"lock": name}, "the session is over: it did not keep its lease, was closed, or never was")
	case placement.LimitReached:
		return fail(apiv1.ReasonLimitReached, nil, "a table of locks is full: there are at most %d sessions, %d claims to all locks, %d to one, and %d of one session",
			snapshot.SessionsMax, snapshot.ClaimsMax, snapshot.LockClaimsMax, snapshot.SessionClaimsMax)
	}
	return verdictError(placement.Identity{}, r)
}

// usedOtherwise says in which way a lock is in use, of a state that may be newer than the refusal: whoever only waits would wait in vain.
func usedOtherwise(t tenured, name string, r *fsm.Result) error {
	data := map[string]string{"lock": name}
	l, ok := t.group.View().Lock(name)
	how := "it was so when it was asked for, and is free by now"
	switch {
	case r.Token != 0:
		how = "the session has a claim to it already, of another mode or size"
	case ok && l.Use.Permits > 0:
		how = fmt.Sprintf("it is a semaphore of size %d", l.Use.Permits)
		data["permits"] = strconv.FormatUint(uint64(l.Use.Permits), 10)
	case ok:
		how = "it is no semaphore"
		data["permits"] = "0"
	}
	return fail(apiv1.ReasonLockHeld, data, "the lock %.80q is in use in another way: %s", name, how)
}

// notReleased is the error for a session that has no such claim to a lock. When only the token is wrong it has the right one: the lock is not lost.
func notReleased(t tenured, req *apiv1.ReleaseLockRequest) error {
	c, held, ok := t.group.View().ClaimOf(placement.SessionID(req.Session), req.Name)
	if !ok {
		return lost(req.Name, placement.Epoch(req.Token), fmt.Sprintf("session %d has no claim to it", req.Session))
	}
	does := "holds"
	if !held {
		does = "waits for"
	}
	return fail(apiv1.ReasonLockLost, map[string]string{"lock": req.Name, "ownToken": strconv.FormatUint(uint64(c.Token), 10)},
		"session %d %s the lock %.80q under token %d, and not %d; nothing was changed", req.Session, does, req.Name, c.Token, req.Token)
}

func lost(name string, token placement.Epoch, why string) error {
	data := map[string]string{"lock": name}
	if token != 0 {
		data["token"] = strconv.FormatUint(uint64(token), 10)
	}
	return fail(apiv1.ReasonLockLost, data, "the lock %.80q is not held by who asks: %s", name, why)
}

// lockHeld names the oldest claim that holds a lock, of a state that may be newer than the refusal: there is none when it was given up since. The caller's
// own claim may wait among others.
func lockHeld(t tenured, l snapshot.Lock, own placement.Epoch) error {
	data := map[string]string{"lock": l.Name}
	text := "was taken by somebody who has given it up since"
	for c := range l.Claims() {
		m := t.claimMessage(t.group.View(), l.Name, c, true)
		data["token"], data["session"], data["holder"] = strconv.FormatUint(m.Token, 10), strconv.FormatUint(m.Session, 10), m.Holder
		data["left"] = m.Left.AsDuration().Round(time.Millisecond).String()
		text = fmt.Sprintf("is taken by %q (session %d), whose lease ends in %v unless it is kept", m.Holder, m.Session, m.Left.AsDuration().Round(100*time.Millisecond))
		if c.Lost != placement.LockKept {
			text = fmt.Sprintf("is taken for %v more, since its holder was lost (%v)", m.Left.AsDuration().Round(100*time.Millisecond), c.Lost)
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
		text += fmt.Sprintf("; %d wait for it", others)
	}
	return fail(apiv1.ReasonLockHeld, data, "the lock %.80q %s", l.Name, text)
}

// notFree is the error for a lock to which nobody has a claim: it is held all the same while the holders of a former cluster may rely on theirs.
func notFree(t tenured, name string) error {
	v := t.group.View()
	former, c, held := fsm.FormerHolders(v)
	if !held {
		return lockError(t, name, &fsm.Result{Verdict: placement.LockNotFound})
	}
	left := t.claimMessage(v, former, c, true).Left.AsDuration()
	if c.Lost == placement.LockKept {
		left += lease.Stretch(c.Delay)
	}
	text := fmt.Sprintf("the lock %.80q is not granted for %v more: the cluster was restored, and whoever held a lock in the former one may rely on it for so long. "+
		"When all of those have ended, end it with: berth lock release %s --session %d", name, left.Round(100*time.Millisecond), safetext.Shell(former), c.Session)
	return apiv1.Status(apiv1.ReasonLockHeld, text, map[string]string{"lock": name}, left).Err()
}

// RenewLock keeps the session of a lock.
func (s *Server) RenewLock(ctx context.Context, req *apiv1.RenewLockRequest) (*apiv1.RenewLockResponse, error) {
	if err := lockName(req.Name); err != nil {
		return nil, err
	}
	t, err := s.tenure()
	if err != nil {
		return nil, err
	}
	id := placement.SessionID(req.Session)
	ttl, lostLocks, err := t.keep(ctx, id)
	if err != nil {
		return nil, err
	}
	c, held, ok := t.group.View().ClaimOf(id, req.Name)
	switch {
	case !ok, req.Token != 0 && uint64(c.Token) != req.Token:
		return nil, lost(req.Name, placement.Epoch(req.Token), "the session has no such claim to it")
	case c.Lost != placement.LockKept:
		return nil, lost(req.Name, c.Token, "it was "+c.Lost.String())
	case !held:
		return nil, lost(req.Name, c.Token, "the session still waits for it")
	}
	return &apiv1.RenewLockResponse{Token: uint64(c.Token), Ttl: durationpb.New(ttl), Lost: lostMessage(id, lostLocks)}, nil
}

func lockName(name string) error {
	if err := placement.ValidateLockName(name); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// ReleaseLock gives a claim up.
func (s *Server) ReleaseLock(ctx context.Context, req *apiv1.ReleaseLockRequest) (*apiv1.ReleaseLockResponse, error) {
	c, err := requestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	cancels, err := requestOf(&apiv1.Retry{RequestId: req.Cancels})
	if err != nil {
		return nil, err
	}
	t, err := s.tenure()
	if err != nil {
		return nil, err
	}
	c.Body = &fsm.ReleaseLock{
		Name: req.Name, Session: placement.SessionID(req.Session), Token: placement.Epoch(req.Token), WaitingAlone: req.WaitingAlone, Cancels: cancels.Request,
	}
	r, err := t.propose(ctx, c)
	if err != nil {
		return nil, err
	}
	if r.Verdict == placement.LockGranted {
		return nil, fail(apiv1.ReasonLockHeld, map[string]string{"lock": req.Name}, "the lock %.80q was granted meanwhile, and stays so", req.Name)
	}
	if r.Verdict == placement.NotHolder {
		return nil, notReleased(t, req)
	}
	if err := lockError(t, req.Name, &r); err != nil {
		return nil, err // the session stays, too: it may hold what was meant
	}
	if req.Close {
		if _, err := t.propose(ctx, fsm.Command{Body: &fsm.CloseSession{Session: placement.SessionID(req.Session)}}); err != nil {
			return nil, laterError(err)
		}
	}
	return &apiv1.ReleaseLockResponse{Read: s.proof(ctx, t.group.View())}, nil
}

// BreakLock takes a lock away from who holds it.
func (s *Server) BreakLock(ctx context.Context, req *apiv1.BreakLockRequest) (*apiv1.BreakLockResponse, error) {
	c, err := requestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.tenure()
	if err != nil {
		return nil, err
	}
	c.Body = &fsm.BreakLock{Name: req.Name, Token: placement.Epoch(req.Token)}
	r, err := t.propose(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := lockError(t, req.Name, &r); err != nil {
		return nil, err
	}
	v := t.group.View()
	resp := &apiv1.BreakLockResponse{Changed: r.Verdict == placement.Done, Read: s.proof(ctx, v)}
	l, ok := v.Lock(req.Name)
	if !ok {
		return resp, nil
	}
	resp.Lock = t.lockMessage(v, l, claimsShown)
	for c, held := range l.Claims() {
		if !held {
			break
		}
		if c.Lost != placement.LockKept {
			left := t.claimMessage(v, l.Name, c, held).Left
			if resp.FreeIn == nil || left.AsDuration() > resp.FreeIn.AsDuration() {
				resp.FreeIn = left
			}
		}
	}
	return resp, nil
}

// GetLock returns one lock.
func (s *Server) GetLock(ctx context.Context, req *apiv1.GetLockRequest) (*apiv1.GetLockResponse, error) {
	if err := lockName(req.Name); err != nil {
		return nil, err
	}
	t, v, err := s.leaderView(ctx)
	if err != nil {
		return nil, err
	}
	l, ok := v.Lock(req.Name)
	if !ok {
		return nil, notFree(t, req.Name)
	}
	return &apiv1.GetLockResponse{Lock: t.lockMessage(v, l, claimsShown), Read: s.proof(ctx, v)}, nil
}

// ListLocks returns a page of the locks. The token of a page is the last name of the one before.
func (s *Server) ListLocks(ctx context.Context, req *apiv1.ListLocksRequest) (*apiv1.ListLocksResponse, error) {
	size := pageSize(req.PageSize, pageDefault)
	if req.PageToken != "" && placement.ValidateLockName(req.PageToken) != nil {
		return nil, invalid("page token: it is none of a list's")
	}
	t, v, err := s.leaderView(ctx)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListLocksResponse{Read: s.proof(ctx, v)}
	for l := range v.Locks(req.PageToken) {
		if len(resp.Locks) == size {
			resp.NextPageToken = resp.Locks[size-1].Name
			break
		}
		resp.Locks = append(resp.Locks, t.lockMessage(v, l, claimsListed))
	}
	return resp, nil
}

// lockMessage is a lock with at most so many claims.
func (t tenured) lockMessage(v *snapshot.View, l snapshot.Lock, claims int) *apiv1.Lock {
	out := &apiv1.Lock{Name: l.Name, Permits: l.Use.Permits, Held: uint32(l.Use.Held), Waiting: uint32(l.Use.Waiting)}
	for c, held := range l.Claims() {
		if len(out.Claims) == claims {
			break
		}
		out.Claims = append(out.Claims, t.claimMessage(v, l.Name, c, held))
	}
	return out
}

func (t tenured) claimMessage(v *snapshot.View, name string, c placement.Claim, held bool) *apiv1.LockClaim {
	s, open := v.Session(c.Session)
	out := &apiv1.LockClaim{
		Token: uint64(c.Token), Session: uint64(c.Session), Holder: s.Holder, Mode: apiv1.LockMode_Name(c.Mode), Held: held,
		Lost: apiv1.LockClaim_Loss(c.Lost),
	}
	switch {
	case c.Lost != placement.LockKept:
		out.Left = durationpb.New(t.driver.DelayLeft(name, c))
	case open:
		out.Left = durationpb.New(t.driver.SessionLeft(s))
	}
	return out
}
