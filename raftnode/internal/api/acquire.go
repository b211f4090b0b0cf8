package api

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/locktimer"
)

const (
	// lockWaitMax is the longest that one call may wait for a lock.
	lockWaitMax = 60 * time.Second
	// claimIdleTimeout is how long a claim stays queued while no call waits for it, unless the
	// request set Stay.
	claimIdleTimeout = 30 * time.Second
	// retryGracePeriod is how long a claim is retained after its call was canceled. The client may
	// have lost its connection, or the forwarding server may have failed, so a retry may arrive.
	retryGracePeriod = time.Second
	// withdrawBudget bounds the cleanup of a call that did not get the lock.
	withdrawBudget = 2 * time.Second
)

// AcquireLock acquires a lock for a session. If the request names no session, it opens one.
func (s *lockService) AcquireLock(ctx context.Context, req *apiv1.AcquireLockRequest) (*apiv1.AcquireLockResponse, error) {
	a, err := newAcquireOp(req)
	if err != nil {
		return nil, err
	}
	var open fsm.Command
	if req.Session == 0 {
		if open, err = openCommand(req.Ttl, req.Holder, "", req.Retry); err != nil {
			return nil, err
		}
		open.Request = apimsg.ItemRequest(open.Request, 0)
	}
	if a.Leader, err = s.RequireLeader(); err != nil {
		return nil, err
	}
	if err := a.CheckSession(ctx, a.body.Session); err != nil { // before any wait
		return nil, err
	}
	if free, err := a.awaitPreviousHolders(ctx); err != nil {
		return nil, err
	} else if !free {
		return s.acquireResponse(ctx, a, false), nil
	}
	leaveGate, err := s.admission.AdmitLocks(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer leaveGate()
	if req.Session == 0 {
		session, remembered, err := openSession(ctx, a.Leader, open)
		if err != nil {
			return nil, err
		}
		a.body.Session, a.ownsSession, a.ttl, a.sessionReused, a.changed = session.ID, true, session.TTL, remembered, true
		a.Driver.Locks.JoinSession(session.ID)
	}
	r, err := a.Propose(ctx, a.command)
	leaveGate()
	return s.finishAcquire(ctx, a, &r, err)
}

// finishAcquire continues after the claim was proposed, with the result r or the error err.
func (s *lockService) finishAcquire(ctx context.Context, a *acquireOp, r *fsm.Result, err error) (*apiv1.AcquireLockResponse, error) {
	held := false
	if err == nil {
		held, err = a.await(ctx, r)
	}
	if err != nil && a.changed {
		err = apimsg.PartialFailureError(err)
	}
	if err != nil {
		if a.ownsSession {
			reason, _, _ := apiv1.ReasonOf(err)
			ctx, cancel := a.cleanupContext()
			defer cancel()
			a.Driver.Locks.LeaveSession(ctx, a.body.Session,
				a.lateRetry || reason == apiv1.ReasonNoLeader || reason == apiv1.ReasonOutcomeUnknown)
		}
		return nil, err
	}
	return s.acquireResponse(ctx, a, held), nil
}

func (s *lockService) acquireResponse(ctx context.Context, a *acquireOp, held bool) *apiv1.AcquireLockResponse {
	v := a.Group.View()
	session, _ := v.Session(a.body.Session)
	return &apiv1.AcquireLockResponse{
		Name: a.body.Name, Token: uint64(a.token), Session: uint64(a.body.Session), Held: held, Ttl: durationpb.New(session.TTL),
		Read: s.ReadInfo(ctx, v),
	}
}

// acquireOp is the state of one AcquireLock call. If the call does not get the lock, its flags decide
// the cleanup:
//
//	flag           effect
//	keepQueued     the claim stays; otherwise it is withdrawn, or left to a retry or the next leader
//	ownsSession    the call leaves its session, which closes unless another attempt may use it
//	sessionReused  a claim that has already ended sets lateRetry
//	lateRetry      the session stays open, as it does after NO_LEADER and OUTCOME_UNKNOWN
//	changed        the error must not say that nothing was changed
type acquireOp struct {
	serving.Leader
	command       fsm.Command      // the claim, with its request ID
	body          *fsm.AcquireLock // of command
	wait          time.Duration    // how long the call may still wait
	keepQueued    bool             // the claim stays queued after the call
	token         placement.Epoch  // of the claim; zero until it is applied
	ownsSession   bool             // the session was opened for this lock
	ttl           time.Duration    // of that session
	sessionReused bool             // an earlier attempt of this request opened the session
	changed       bool             // the call opened a session or created a claim
	// lateRetry is set if the call is a retry whose claim has already ended. The client may still
	// use the session, and only the leader of the earlier attempt knew that. So the session is not
	// closed: if it is unused, its lease expires.
	lateRetry bool
}

func newAcquireOp(req *apiv1.AcquireLockRequest) (*acquireOp, error) {
	c, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	if req.Session == 0 {
		c.Request = apimsg.ItemRequest(c.Request, 1)
	}
	a := &acquireOp{command: c, wait: req.Wait.AsDuration(), keepQueued: req.Stay}
	if a.wait < 0 || a.wait > lockWaitMax {
		return nil, apimsg.Invalid("invalid wait %v: must be 0 to %v", a.wait, lockWaitMax)
	}
	if a.keepQueued && req.Session == 0 {
		return nil, apimsg.Invalid("invalid stay: keeping a place in the queue requires an explicit session")
	}
	a.body = &fsm.AcquireLock{
		Name: req.Name, Session: placement.SessionID(req.Session), Permits: req.Permits, Wait: a.wait > 0 || a.keepQueued,
		Delay: req.Delay.AsDuration(), Patience: claimIdleTimeout, Mode: placement.LockMode(min(max(req.Mode, 0), 255)),
	}
	if a.keepQueued {
		a.body.Patience = 0 // queued until the session ends: a partition may last that long
	}
	if req.Mode == apiv1.LockMode_UNSPECIFIED {
		a.body.Mode = placement.LockExclusive
	}
	checked := *a.body
	checked.Session = max(1, checked.Session)
	if err := checked.Validate(); err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	a.command.Body = a.body
	return a, nil
}

// awaitPreviousHolders waits until the locks of the cluster that this one was restored from have
// expired, and deducts that time from a.wait. If the wait times out, it returns LOCK_HELD, or false
// and no error if the request set Stay.
func (a *acquireOp) awaitPreviousHolders(ctx context.Context) (free bool, err error) {
	name, c, held := fsm.FormerHolders(a.Group.View())
	if !held {
		return true, nil
	}
	begun, timer := time.Now(), time.NewTimer(a.wait)
	defer timer.Stop()
	w := a.Driver.Locks.WatchClaim(name, c.Token)
	defer a.Driver.Locks.UnwatchClaim(w)
	for timedOut := false; ; {
		v := a.Group.View() // one view for the decision and the error, because the wait may end in between
		_, _, held = fsm.FormerHolders(v)
		switch {
		case !held:
			a.wait = max(0, a.wait-time.Since(begun))
			return true, nil
		case timedOut && a.keepQueued:
			return false, nil
		case timedOut:
			return false, unclaimedLockError(a.Leader, v, a.body.Name)
		}
		select {
		case <-w.C:
		case <-timer.C:
			timedOut = true
		case <-ctx.Done():
			timedOut = true
		case <-a.Driver.Tenure().Context().Done():
			return false, apimsg.OutcomeError(raftgroup.ErrNotLeader)
		}
	}
}

// await waits for the claim whose command had the result r, and reports whether the lock is held.
func (a *acquireOp) await(ctx context.Context, r *fsm.Result) (held bool, err error) {
	if r.Verdict == placement.Denied {
		return false, a.ForeignSession(ctx, a.body.Session)
	}
	if err := lockError(a.Leader, a.body.Name, r); err != nil {
		return false, err
	}
	a.token = r.Token
	a.changed = a.changed || (r.Verdict == placement.Done && !r.Remembered)
	timer := time.NewTimer(a.wait)
	defer timer.Stop()
	w := a.Driver.Locks.WatchClaim(a.body.Name, a.token)
	defer a.Driver.Locks.UnwatchClaim(w)
	if a.sessionReused { // only after WatchClaim: an attempt in awaitRetry detects a retry by its watch
		if _, _, err := keepSession(ctx, a.Leader, a.body.Session); err != nil {
			return false, err
		}
	}
	var keep <-chan time.Time
	if a.ownsSession { // the client does not know the session yet, so it cannot renew it
		t := time.NewTicker(a.ttl / 4)
		defer t.Stop()
		keep = t.C
	}
	for first := true; ; first = false {
		held, err := a.checkClaim()
		if held || err != nil {
			a.lateRetry = err != nil && first && a.sessionReused
			return held, err
		}
		select {
		case <-w.C:
			continue
		case <-keep:
			// checkClaim detects a lost session, and the next renewal may succeed
			_, _, _ = keepSession(ctx, a.Leader, a.body.Session)
			continue
		case <-timer.C:
		case <-ctx.Done():
			if !a.keepQueued && errors.Is(ctx.Err(), context.Canceled) {
				return a.awaitRetry(ctx, w)
			}
		case <-a.Driver.Tenure().Context().Done():
			return false, apimsg.OutcomeError(raftgroup.ErrNotLeader)
		}
		if a.keepQueued {
			return false, nil
		}
		if a.Driver.Locks.UnwatchClaim(w) {
			return false, a.yieldClaim()
		}
		return a.withdraw()
	}
}

// yieldClaim returns LOCK_HELD for a call that leaves its claim to another attempt.
func (a *acquireOp) yieldClaim() error {
	l, _ := a.Group.View().Lock(a.body.Name)
	return lockHeld(a.Leader, l, a.token)
}

// awaitRetry gives a retry of the canceled call time to take over the claim, and withdraws the
// claim if none does. If this server loses leadership, it returns an error and leaves the claim to
// the next leader.
func (a *acquireOp) awaitRetry(ctx context.Context, w *locktimer.ClaimWatch) (held bool, err error) {
	a.Driver.Locks.LingerOnClaim(w)
	d := retryGracePeriod
	if at, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(at)) // a retry has the same deadline
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-a.Driver.Tenure().Context().Done():
		return false, apimsg.OutcomeError(raftgroup.ErrNotLeader)
	}
	if a.Driver.Locks.UnwatchClaim(w) {
		return false, a.yieldClaim()
	}
	if a.ownsSession {
		// AcquireLock closes the session, which releases the lock if it was granted.
		return false, lockLost(a.body.Name, a.token, "the call was canceled")
	}
	return a.withdraw()
}

// cleanupContext returns the context for undoing the call's changes. It is canceled when the tenure
// ends, because in the next tenure a retry may have taken over the claim or the session.
func (a *acquireOp) cleanupContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(a.Driver.Tenure().Context(), withdrawBudget)
}

// checkClaim reports whether the claim holds the lock. It returns LOCK_LOST if the claim can no
// longer get it.
func (a *acquireOp) checkClaim() (held bool, err error) {
	l, _ := a.Group.View().Lock(a.body.Name)
	c, held, ok := l.Claim(a.token)
	switch {
	case !ok:
		return false, lockLost(a.body.Name, a.token, "it was released or broken, or its session has ended")
	case c.Lost != placement.LockKept:
		return false, lockLost(a.body.Name, a.token, "it was "+c.Lost.String())
	}
	return held, nil
}

// withdraw removes the claim from the queue. If the lock was granted in the meantime, the claim
// keeps it.
func (a *acquireOp) withdraw() (held bool, err error) {
	ctx, cancel := a.cleanupContext()
	defer cancel()
	before, _ := a.Group.View().Lock(a.body.Name)
	release := &fsm.ReleaseLock{Name: a.body.Name, Session: a.body.Session, Token: a.token, WaitingAlone: true}
	r, err := a.Propose(ctx, fsm.Command{Body: release})
	switch {
	case err != nil:
		return false, err
	case r.Verdict == placement.LockGranted:
		return a.checkClaim()
	case r.Verdict == placement.Done:
		return false, lockHeld(a.Leader, before, a.token)
	}
	return false, lockLost(a.body.Name, a.token, "it was released or broken, or its session has ended")
}
