package contract

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// record is a session's write for an identity, encoded in a lock name. See names.go.
type record struct {
	placement.StoredActivation
	session, token uint64
	name           string
}

// isRelease reports whether r records that the spawn lock was released unused.
func (r *record) isRelease() bool { return r.StoredActivation == placement.StoredActivation{} }

// oldestRecord returns the record that is in effect for an identity: the oldest that still exists.
// A record whose lock was broken stays in effect while its claim occupies the lock, because the
// process that stored it may not have been notified yet.
func (s *Storage) oldestRecord(ctx context.Context, key string) (r record, ok bool, err error) {
	prefix := s.config.storedPrefix(key)
	for page := prefix; ; {
		resp, err := s.locks.ListLocks(ctx, &apiv1.ListLocksRequest{PageToken: page})
		if err != nil {
			return r, false, err
		}
		for _, l := range resp.Locks {
			rest, ours := strings.CutPrefix(l.Name, prefix)
			if !ours {
				return r, ok, nil
			}
			for _, c := range l.Claims {
				if c.Held && (!ok || c.Token < r.token) {
					r, ok = record{parseRecord(rest), c.Session, c.Token, l.Name}, true
				}
			}
		}
		page = resp.NextPageToken
		if page == "" {
			return r, ok, nil
		}
	}
}

// Load implements [placement.Storage]. It can also return the errors of a lookupclient read.
func (s *Storage) Load(ctx context.Context, id placement.Identity) (a placement.StoredActivation, ok bool, err error) {
	if err := s.checkCall(ctx, id); err != nil {
		return a, false, err
	}
	r, ok, err := s.oldestRecord(ctx, keyOf(id))
	if err != nil {
		return a, false, wrapError(ctx, "load", err)
	}
	return r.StoredActivation, ok && !r.isRelease(), nil
}

const (
	// waitTimeout is how long one AcquireLock call waits. waitTTL is the TTL of its session, which
	// is never renewed.
	waitTimeout = 4 * time.Second
	waitTTL     = 10 * time.Second
	// waitMargin is the time that the call may take beyond waitTimeout.
	waitMargin = 10 * time.Second
)

// Wait implements [placement.Storage] by queueing for the spawn lock in shared mode. It can also
// return the errors of a lookupclient write.
func (s *Storage) Wait(ctx context.Context, id placement.Identity) (a placement.StoredActivation, ok bool, err error) {
	if err := s.checkCall(ctx, id); err != nil {
		return a, false, err
	}
	key := keyOf(id)
	for {
		r, ok, err := s.oldestRecord(ctx, key)
		if err != nil {
			return a, false, wrapError(ctx, "wait", err)
		}
		if ok && !r.isRelease() {
			return r.StoredActivation, true, nil
		}
		free, err := s.waitForLock(ctx, key)
		if err != nil {
			return a, false, wrapError(ctx, "wait", err)
		}
		if free {
			r, ok, err := s.oldestRecord(ctx, key)
			if err != nil {
				return a, false, wrapError(ctx, "wait", err)
			}
			return r.StoredActivation, ok && !r.isRelease(), nil
		}
	}
}

// waitForLock waits up to waitTimeout for the spawn lock and reports whether it became free. It
// opens a session explicitly so that it can leave the queue as soon as ctx is done. Otherwise the
// server would keep the canceled call's claim in the queue for a while, blocking other callers.
func (s *Storage) waitForLock(ctx context.Context, key string) (free bool, err error) {
	resp, err := s.sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Ttl: durationpb.New(waitTTL), Holder: holderWaits + key})
	if err != nil {
		return false, err
	}
	session := resp.Session.Id
	if !s.addWaiter(session) {
		s.abandon(ctx, session)
		return false, errClosed
	}
	defer s.removeWaiter(session)
	call, cancel := context.WithTimeout(ctx, waitTimeout+waitMargin)
	defer cancel()
	_, err = s.locks.AcquireLock(call, &apiv1.AcquireLockRequest{
		Name: s.config.spawnName(key), Mode: apiv1.LockMode_SHARED, Wait: durationpb.New(waitTimeout), Session: session,
	})
	if err == nil {
		s.abandon(ctx, session)
		return true, nil
	}
	if closed := s.abandonLater(ctx, session); closed && ctx.Err() == nil {
		return false, errClosed
	}
	if errors.Is(err, lookupclient.ErrLockHeld) || (errors.Is(err, lookupclient.ErrLockLost) && ctx.Err() == nil) {
		return false, nil // the wait timed out
	}
	if call.Err() != nil && ctx.Err() == nil {
		return false, nil // no response in time; the next call detects an outage
	}
	return false, err
}
