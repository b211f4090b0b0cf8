package contract

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// contendedLocks is a fake lock service that reports each of holders in turn and then grants the
// lock.
type contendedLocks struct {
	apiv1.LocksClient
	holders []string // an empty name is a holder that has since released the lock
}

func (r *contendedLocks) AcquireLock(context.Context, *apiv1.AcquireLockRequest, ...grpc.CallOption) (*apiv1.AcquireLockResponse, error) {
	if len(r.holders) == 0 {
		return &apiv1.AcquireLockResponse{Session: 7, Token: 8}, nil
	}
	data := map[string]string{"lock": "x"}
	if r.holders[0] != "" {
		data["holder"] = r.holders[0]
	}
	r.holders = r.holders[1:]
	return nil, &lookupclient.Error{Reason: apiv1.ReasonLockHeld, Metadata: data}
}

func TestStorage_AcquireContention(t *testing.T) {
	for _, tt := range []struct {
		holders []string
		free    bool
	}{
		{nil, true}, {[]string{holderWaits + "k", holderWaits + "k"}, true}, {[]string{"", holderWaits + "k", ""}, true}, {[]string{holderStore + "k"}, false}, {[]string{"", holderStore + "k"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Storage{locks: &contendedLocks{holders: tt.holders}}
			begin := time.Now()
			c, err := s.acquire(t.Context(), "k")
			if (err == nil) != tt.free || tt.free && c != (claim{7, 8}) {
				t.Errorf("held by %q: %v, %v; want success: %t", tt.holders, c, err, tt.free)
			}
			if took := time.Since(begin); took > waiterGrace {
				t.Errorf("held by %q: acquire took %v, want at most %v", tt.holders, took, waiterGrace)
			}
		})
	}
}

// grantingLocks is a fake lock service that grants every request. Its session has ended by the
// first renewal.
type grantingLocks struct {
	apiv1.LocksClient
	apiv1.SessionsClient
	stored string
}

func (g *grantingLocks) GetLock(_ context.Context, r *apiv1.GetLockRequest, _ ...grpc.CallOption) (*apiv1.GetLockResponse, error) {
	return &apiv1.GetLockResponse{Lock: &apiv1.Lock{Name: r.Name, Claims: []*apiv1.LockClaim{{Session: 7, Token: 8, Held: true}}}}, nil
}

func (g *grantingLocks) AcquireLock(_ context.Context, r *apiv1.AcquireLockRequest, _ ...grpc.CallOption) (*apiv1.AcquireLockResponse, error) {
	if strings.Contains(r.Name, "/stored/") {
		g.stored = r.Name
	}
	return &apiv1.AcquireLockResponse{Session: 7, Token: 9, Held: true}, nil
}

func (g *grantingLocks) ListLocks(context.Context, *apiv1.ListLocksRequest, ...grpc.CallOption) (*apiv1.ListLocksResponse, error) {
	return &apiv1.ListLocksResponse{Locks: []*apiv1.Lock{{Name: g.stored, Claims: []*apiv1.LockClaim{{Session: 7, Token: 9, Held: true}}}}}, nil
}

func (g *grantingLocks) ReleaseLock(context.Context, *apiv1.ReleaseLockRequest, ...grpc.CallOption) (*apiv1.ReleaseLockResponse, error) {
	return &apiv1.ReleaseLockResponse{}, nil
}

func (g *grantingLocks) KeepSession(context.Context, *apiv1.KeepSessionRequest, ...grpc.CallOption) (*apiv1.KeepSessionResponse, error) {
	time.Sleep(time.Second) // an unresponsive server
	return nil, &lookupclient.Error{Reason: apiv1.ReasonLockLost}
}

// If the session of a late Store ends before its first renewal, OnLost is called immediately,
// because another process may already store.
func TestStorage_SessionExpiresDuringStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, lost, begin := &grantingLocks{}, make(chan time.Duration, 1), time.Now()
		c := Config{Now: func() time.Duration { return time.Since(begin) }}
		c.OnLost = func(placement.Identity, placement.StoredActivation) { lost <- c.Now() }
		s := &Storage{config: c.withDefaults(), locks: g, sessions: g, closed: make(chan struct{}), limit: 1, activations: map[uint64]*leasedActivation{}}
		if err := s.Store(t.Context(), placement.SpawnLock{ID: claim{7, 8}.ID(), Identity: placement.Identity{Kind: "cart", Key: "1"}}, placement.StoredActivation{Member: "m", Ref: "r"}); err != nil {
			t.Fatal(err)
		}
		stored := c.Now()
		if after := <-lost - stored; after > 2*expiryTick {
			t.Errorf("OnLost was called %v after Store, want at most %v", after, 2*expiryTick)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
