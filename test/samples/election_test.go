package samples

import (
	"context"
	"errors"
	"log"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// The declarations up to the test are in docs/locks.md.

func campaign(ctx context.Context, client *lookupclient.Client, config lookupclient.SessionConfig, lead leadFunc) {
	for ctx.Err() == nil {
		log.Printf("not leading: %v", leadOnce(ctx, client, config, lead))
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// A leadFunc must stop its work and return when ctx is done. It may return earlier, to step down.
type leadFunc func(ctx context.Context, token placement.Epoch) error

func leadOnce(ctx context.Context, client *lookupclient.Client, config lookupclient.SessionConfig, lead leadFunc) error {
	session, err := client.OpenSession(ctx, config)
	if err != nil {
		return err
	}
	defer session.Close(ctx) // the next candidate leads immediately

	lock, err := session.Acquire(ctx, "scheduler", lookupclient.LockOptions{})
	if err != nil {
		return err
	}
	leading, cancel := context.WithCancel(lock.Context())
	defer cancel()
	stop := context.AfterFunc(ctx, cancel)
	defer stop()
	return lead(leading, lock.Token)
}

func leaderAddress(ctx context.Context, client *lookupclient.Client) (string, error) {
	resp, err := apiv1.NewLocksClient(client.Conn()).GetLock(ctx, &apiv1.GetLockRequest{Name: "scheduler"})
	if err != nil {
		return "", err
	}
	for _, claim := range resp.Lock.Claims {
		if claim.Held && claim.Lost == apiv1.LockClaim_KEPT {
			return claim.Holder, nil
		}
	}
	return "", lookupclient.ErrLockNotFound
}

func TestRecipe_LeaderElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := lookuptest.Start(t, lookuptest.Config{Servers: 3})
		var leader atomic.Pointer[string]
		stepDown, exit := make(chan struct{}), map[string]context.CancelFunc{}
		var candidates sync.WaitGroup
		defer candidates.Wait()
		for _, name := range []string{"a", "b", "c"} {
			client := cluster.NewClient(name)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			exit[name] = cancel
			lead := func(ctx context.Context, _ placement.Epoch) error {
				if other := leader.Swap(&name); other != nil {
					t.Errorf("%s leads at the same time as %s", name, *other)
				}
				defer leader.Store(nil)
				select {
				case <-ctx.Done():
				case <-stepDown:
				}
				return ctx.Err()
			}
			config := lookupclient.SessionConfig{Holder: name, Now: cluster.Now}
			candidates.Go(func() { campaign(ctx, client, config, lead) })
		}
		wantLeader := func(event string, within time.Duration, previous string) string {
			t.Helper()
			time.Sleep(within)
			actual := leader.Load()
			if actual == nil || *actual == previous {
				t.Fatalf("no new leader %v after %s", within, event)
			}
			if got, err := leaderAddress(t.Context(), cluster.Client()); got != *actual {
				t.Fatalf("after %s: got the address %q, %v; want %q", event, got, err, *actual)
			}
			return *actual
		}

		current := wantLeader("the start", 5*time.Second, "")
		for range 4 { // more often than there are candidates
			stepDown <- struct{}{}
			current = wantLeader("a leader has stepped down", time.Second, current)
		}
		exit[current]()
		wantLeader("a clean exit", time.Second, current)

		majority := cluster.Servers()[:2]
		for _, server := range majority {
			cluster.Kill(server)
		}
		time.Sleep(2 * lookupclient.SessionTTLDefault)
		if name := leader.Load(); name != nil {
			t.Errorf("%s leads although its lease has ended", *name)
		}
		for _, server := range majority {
			cluster.Restart(server)
		}
		wantLeader("an outage", 2*lookupclient.SessionTTLDefault, "")

		for _, cancel := range exit {
			cancel()
		}
		candidates.Wait()
		if got, err := leaderAddress(t.Context(), cluster.Client()); !errors.Is(err, lookupclient.ErrLockNotFound) {
			t.Errorf("without candidates: got %q, %v; want ErrLockNotFound", got, err)
		}
	})
}
