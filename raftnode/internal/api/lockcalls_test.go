package api_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// Lists resume after the last name or number, and keep no state on the server.
func TestLocks_ListPaging(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx := context.Background()
		sessions, locks := nodetest.LockClients(c, c.Others(c.Leader(nil))[0])
		var ids []uint64
		for i := range 5 {
			s, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: fmt.Sprint("h", i)})
			if err != nil || s.Session.Ttl.AsDuration() != 15*time.Second {
				t.Fatalf("OpenSession: got %v, %v, want a TTL of 15s", s, err)
			}
			ids = append(ids, s.Session.Id)
		}
		for i := range 25 {
			for _, id := range ids[:1+i%2] {
				if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: fmt.Sprintf("n%02d", i), Session: id, Stay: true}); err != nil {
					t.Fatal(err)
				}
			}
		}
		m, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, c.Leader(nil)))
		status, err := apiv1.NewClusterClient(c.Dial("client", c.Leader(nil))).Status(ctx, &apiv1.StatusRequest{})
		if m["berth_sessions"] != 5 || m["berth_locks"] != 25 || m["berth_lock_claims"] != 37 || err != nil || status.Sessions != 5 || status.Locks != 25 {
			t.Errorf("counted: got %v sessions, %v locks, %v claims; %v, %v, want 5, 25 and 37 in metrics and status", m["berth_sessions"], m["berth_locks"], m["berth_lock_claims"], status, err)
		}
		var names []string
		for req := (&apiv1.ListLocksRequest{PageSize: 10}); ; {
			l, err := locks.ListLocks(ctx, req)
			if err != nil {
				t.Fatal(err)
			}
			for _, x := range l.Locks {
				names = append(names, x.Name)
				if x.Held != 1 || int(x.Waiting) != (len(names)-1)%2 || len(x.Claims) != int(x.Held+x.Waiting) || x.Claims[0].Left.AsDuration() <= 0 {
					t.Errorf("got %v, want one holder with time left, and a waiter on every second lock", x)
				}
			}
			req.PageToken = l.NextPageToken
			if req.PageToken == "" {
				break
			}
		}
		if len(names) != 25 || names[24] != "n24" {
			t.Errorf("the locks are %q, want n00 to n24", names)
		}
		var seen []uint64
		for req := (&apiv1.ListSessionsRequest{PageSize: 2}); ; {
			l, err := sessions.ListSessions(ctx, req)
			if err != nil {
				t.Fatal(err)
			}
			for _, x := range l.Sessions {
				seen = append(seen, x.Id)
			}
			req.PageToken = l.NextPageToken
			if req.PageToken == "" {
				break
			}
		}
		if fmt.Sprint(seen) != fmt.Sprint(ids) {
			t.Errorf("the sessions are %v, want %v", seen, ids)
		}
	})
}

// A waiter keeps its place in the queue across a change of leader, and its request is applied once.
func TestLocks_WaitSurvivesFailover(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		conn := client.Conn()
		sessions, locks := apiv1.NewSessionsClient(conn), apiv1.NewLocksClient(conn)
		open := func(holder string) uint64 {
			s, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: holder, Ttl: durationpb.New(2 * time.Minute)})
			if err != nil {
				t.Fatal(err)
			}
			return s.Session.Id
		}
		first, second, third := open("first"), open("second"), open("third")
		if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: first}); err != nil {
			t.Fatal(err)
		}
		type got struct {
			resp *apiv1.AcquireLockResponse
			err  error
		}
		waits := make(chan got, 2)
		for _, id := range []uint64{second, third} {
			go func() {
				resp, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: id, Wait: durationpb.New(40 * time.Second)})
				waits <- got{resp, err}
			}()
			time.Sleep(time.Second)
		}
		l := c.Leader(nil)
		l.Kill()
		c.Leader(l)
		time.Sleep(2 * time.Second)
		if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "one", Session: first}); err != nil {
			t.Fatal(err)
		}
		g := <-waits
		if g.err != nil || g.resp.Session != second || !g.resp.Held {
			t.Fatalf("second waiter: got %v, %v, want the lock", g.resp, g.err)
		}
		if v := c.Save(); v.ClaimCount() != 2 {
			t.Errorf("%d claims, want 2: a retry must not add one", v.ClaimCount())
		}
		if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "one", Session: second}); err != nil {
			t.Fatal(err)
		}
		if g := <-waits; g.err != nil || g.resp.Session != third {
			t.Fatalf("third waiter: got %v, %v, want the lock", g.resp, g.err)
		}
		l.Start()
	})
}

// A waiter that loses its connection and retries keeps its place. One that does not retry soon
// loses it.
func TestLocks_WaitSurvivesReconnect(t *testing.T) {
	for name, opened := range map[string]bool{"explicit session": true, "implicit session": false} {
		t.Run(name, func(t *testing.T) {
			nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				sessions, locks := apiv1.NewSessionsClient(client.Conn()), apiv1.NewLocksClient(client.Conn())
				ask := func(ctx context.Context, holder string, wait time.Duration) (*apiv1.AcquireLockResponse, error) {
					req := &apiv1.AcquireLockRequest{Name: "one", Wait: durationpb.New(wait)}
					if !opened {
						req.Holder, req.Ttl = holder, durationpb.New(2*time.Minute)
						return locks.AcquireLock(ctx, req)
					}
					s, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: holder, Ttl: durationpb.New(2 * time.Minute)})
					if err != nil {
						return nil, err
					}
					req.Session = s.Session.Id
					return locks.AcquireLock(ctx, req)
				}
				first, err := ask(ctx, "first", 0)
				if err != nil {
					t.Fatal(err)
				}
				type got struct {
					resp *apiv1.AcquireLockResponse
					err  error
				}
				waits := make(chan got, 1)
				go func() {
					resp, err := ask(ctx, "second", 40*time.Second)
					waits <- got{resp, err}
				}()
				time.Sleep(time.Second)
				callCtx, disconnect := context.WithCancel(ctx)
				gone := make(chan error, 1)
				go func() {
					_, err := ask(callCtx, "third", 40*time.Second)
					gone <- err
				}()
				time.Sleep(time.Second)
				for _, host := range []string{"m1", c.Servers[0].Host, c.Servers[1].Host, c.Servers[2].Host} {
					c.Network.Break(host)
					time.Sleep(5 * time.Second)
				}
				if v := c.Save(); v.ClaimCount() != 3 {
					t.Errorf("%d claims, want 3", v.ClaimCount())
				}
				disconnect()
				if err := <-gone; !errors.Is(err, context.Canceled) && status.Code(err) != codes.Canceled {
					t.Errorf("third waiter: got %v, want Canceled", err)
				}
				time.Sleep(2 * time.Second)
				if v := c.Save(); v.ClaimCount() != 2 {
					t.Errorf("%d claims, want 2: a disconnected caller has none", v.ClaimCount())
				}
				if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "one", Session: first.Session}); err != nil {
					t.Fatal(err)
				}
				if g := <-waits; g.err != nil || !g.resp.Held {
					t.Errorf("second waiter: got %v, %v, want the lock", g.resp, g.err)
				}
			})
		})
	}
}

// Two calls wait for the same claim. The one that times out first does not withdraw it.
func TestLocks_TimeoutKeepsSharedClaim(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		sessions, locks := nodetest.LockClients(c, c.Leader(nil))
		var ids []uint64
		for range 2 {
			s, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: "h", Ttl: durationpb.New(2 * time.Minute)})
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, s.Session.Id)
		}
		if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: ids[0]}); err != nil {
			t.Fatal(err)
		}
		long := make(chan error, 1)
		go func() {
			_, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: ids[1], Wait: durationpb.New(40 * time.Second)})
			long <- err
		}()
		time.Sleep(time.Second)
		if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: ids[1], Wait: durationpb.New(3 * time.Second)}); status.Code(err) == codes.OK || !strings.Contains(err.Error(), "held by") {
			t.Errorf("shorter wait: got %v, want an error that names the holder", err)
		}
		time.Sleep(time.Second)
		if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "one", Session: ids[0]}); err != nil {
			t.Fatal(err)
		}
		if err := <-long; err != nil {
			t.Errorf("longer wait: %v", err)
		}
	})
}

// A caller that disconnects leaves nothing behind. Its place in the queue does not outlast its
// deadline, and a lock that is granted later is not left with a session that no client knows. A
// caller that retries in time keeps what it was granted.
func TestLocks_DisconnectLeavesNoClaim(t *testing.T) {
	const id = "01JD3VXK5N8Y2T3B4C5D6E7F8G"
	for name, tt := range map[string]struct {
		deadline time.Duration // of the call that disconnects after a second
		// when the lock is released and the call is retried, after that; zero for never
		release, again time.Duration
		wait           time.Duration // of a retry that is not granted the lock; zero if it is granted
		after          time.Duration // when the claims are counted
		claims         int
	}{
		"deadline passes":              {deadline: 1500 * time.Millisecond, after: 500 * time.Millisecond, claims: 1},
		"still waiting":                {deadline: time.Minute, after: 1100 * time.Millisecond, claims: 1},
		"granted after the disconnect": {deadline: time.Minute, release: 300 * time.Millisecond, after: 1100 * time.Millisecond, claims: 0},
		"retry after the grant":        {deadline: time.Minute, release: 300 * time.Millisecond, again: 600 * time.Millisecond, after: 5 * time.Second, claims: 1},
		"retry before the grant":       {deadline: time.Minute, release: 600 * time.Millisecond, again: 300 * time.Millisecond, after: 5 * time.Second, claims: 1},
		"retry times out":              {deadline: time.Minute, again: 300 * time.Millisecond, wait: 200 * time.Millisecond, after: 1100 * time.Millisecond, claims: 1},
		"retry waits long":             {deadline: time.Minute, release: 4 * time.Second, again: 300 * time.Millisecond, after: 5 * time.Second, claims: 1},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				sessions, locks := nodetest.LockClients(c, c.Leader(nil))
				ask := func(ctx context.Context, wait time.Duration, again bool) (*apiv1.AcquireLockResponse, error) {
					return locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
						Name: "one", Holder: "second", Ttl: durationpb.New(2 * time.Minute), Wait: durationpb.New(wait),
						Retry: &apiv1.Retry{RequestId: id, Again: again},
					})
				}
				first, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Holder: "first", Ttl: durationpb.New(2 * time.Minute)})
				if err != nil {
					t.Fatal(err)
				}
				callCtx, disconnect := context.WithTimeout(ctx, tt.deadline)
				gone := make(chan error, 1)
				go func() {
					_, err := ask(callCtx, 40*time.Second, false)
					gone <- err
				}()
				time.Sleep(time.Second)
				disconnect()
				if err := <-gone; status.Code(err) != codes.Canceled {
					t.Errorf("canceled call: got %v, want Canceled", err)
				}
				begin := time.Now()
				var work sync.WaitGroup
				if tt.release > 0 {
					work.Go(func() {
						time.Sleep(tt.release)
						if _, err := sessions.CloseSession(ctx, &apiv1.CloseSessionRequest{Session: first.Session}); err != nil {
							t.Error(err)
						}
					})
				}
				if tt.again > 0 {
					work.Go(func() {
						time.Sleep(tt.again)
						wait := cmp.Or(tt.wait, 40*time.Second)
						if resp, err := ask(ctx, wait, true); (err == nil) != (tt.wait == 0) || err == nil && !resp.Held {
							t.Errorf("retry: got %v, %v, want the lock: %t", resp, err, tt.wait == 0)
						}
					})
				}
				time.Sleep(time.Until(begin.Add(tt.after)))
				work.Wait()
				if v := c.Save(); v.ClaimCount() != tt.claims || v.SessionCount() != tt.claims {
					t.Errorf("%d claims and %d sessions, want %d each", v.ClaimCount(), v.SessionCount(), tt.claims)
				}
			})
		})
	}
}

// A server may notice a lost connection only after the call has been retried on another one. The
// retry keeps what it was granted.
func TestLocks_OverlappingRetryKeepsLock(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		sessions, locks := nodetest.LockClients(c, c.Leader(nil))
		first, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Holder: "first", Ttl: durationpb.New(2 * time.Minute)})
		if err != nil {
			t.Fatal(err)
		}
		ask := func(ctx context.Context, again bool) (*apiv1.AcquireLockResponse, error) {
			return locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
				Name: "one", Holder: "second", Ttl: durationpb.New(2 * time.Minute), Wait: durationpb.New(40 * time.Second),
				Retry: &apiv1.Retry{RequestId: "01JD3VXK5N8Y2T3B4C5D6E7F8G", Again: again},
			})
		}
		callCtx, disconnect := context.WithCancel(ctx)
		var gone sync.WaitGroup
		gone.Go(func() { _, _ = ask(callCtx, false) })
		time.Sleep(time.Second)
		time.AfterFunc(time.Second, disconnect)
		time.AfterFunc(1500*time.Millisecond, func() {
			if _, err := sessions.CloseSession(ctx, &apiv1.CloseSessionRequest{Session: first.Session}); err != nil {
				t.Error(err)
			}
		})
		r, err := ask(ctx, true)
		if err != nil || !r.Held {
			t.Fatalf("the second call: got %v, %v, want the lock", r, err)
		}
		gone.Wait()
		time.Sleep(3 * time.Second)
		if _, err := locks.RenewLock(ctx, &apiv1.RenewLockRequest{Name: "one", Session: r.Session, Token: r.Token}); err != nil {
			t.Errorf("three seconds after it was granted: %v", err)
		}
	})
}

// A session that is opened for a lock is renewed while the call waits, so the new holder has nearly
// the whole TTL.
func TestLocks_WaitRenewsSession(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		locks := apiv1.NewLocksClient(client.Conn())
		ask := func(ttl, wait time.Duration) *apiv1.AcquireLockResponse {
			resp, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Holder: "h", Ttl: durationpb.New(ttl), Wait: durationpb.New(wait)})
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		first := ask(2*time.Minute, 0)
		time.AfterFunc(45*time.Second, func() {
			if _, err := apiv1.NewSessionsClient(client.Conn()).CloseSession(ctx, &apiv1.CloseSessionRequest{Session: first.Session}); err != nil {
				t.Error(err)
			}
		})
		ask(10*time.Second, 50*time.Second)
		begin := time.Now()
		ask(time.Minute, 50*time.Second)
		if took := time.Since(begin); took < 9*time.Second || took > 14*time.Second {
			t.Errorf("the next waiter got the lock after %v, want about the TTL of 10s", took)
		}
	})
}

// Renewing one lock renews the session, so the response reports the session's other locks that were
// broken.
func TestLocks_RenewReportsBrokenLocks(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, locks := nodetest.LockClients(c, c.Leader(nil))
		one, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Holder: "h"})
		if err != nil {
			t.Fatal(err)
		}
		other, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "other", Session: one.Session})
		if err != nil {
			t.Fatal(err)
		}
		lost := func(want string) {
			t.Helper()
			if r, err := locks.RenewLock(ctx, &apiv1.RenewLockRequest{Name: "one", Session: one.Session}); err != nil || r.Token != one.Token || fmt.Sprint(r.Lost) != want {
				t.Errorf("renewed: %v, %v, want %s lost", r, err, want)
			}
		}
		lost("[]")
		if _, err := locks.BreakLock(ctx, &apiv1.BreakLockRequest{Name: "other"}); err != nil {
			t.Fatal(err)
		}
		lost(fmt.Sprint([]*apiv1.LostLock{{Name: "other", Token: other.Token}}))
		if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "other", Session: one.Session}); err != nil {
			t.Fatal(err)
		}
		lost("[]")
	})
}

// A release with a wrong name or token is rejected, and the session keeps its locks.
func TestLocks_RejectedReleaseKeepsSession(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, locks := nodetest.LockClients(c, c.Leader(nil))
		if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "weekly", Holder: "another"}); err != nil {
			t.Fatal(err)
		}
		held, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "nightly", Holder: "job"})
		if err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			name   string
			token  uint64
			reason apiv1.Reason
		}{
			{"nihgtly", 0, apiv1.ReasonLockNotFound},
			{"weekly", 0, apiv1.ReasonLockLost},
			{"nightly", held.Token + 1, apiv1.ReasonLockLost},
		} {
			_, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: tt.name, Token: tt.token, Session: held.Session, Close: true})
			if r, _, _ := apiv1.ReasonOf(err); r != tt.reason {
				t.Errorf("release of %s, token %d: %v, want %s", tt.name, tt.token, err, tt.reason)
			}
			if _, err := locks.RenewLock(ctx, &apiv1.RenewLockRequest{Name: "nightly", Session: held.Session, Token: held.Token}); err != nil {
				t.Fatalf("after the release of %s, token %d: %v", tt.name, tt.token, err)
			}
		}
		if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "nightly", Token: held.Token, Session: held.Session, Close: true}); err != nil {
			t.Error(err)
		}
		if v := c.Save(); v.SessionCount() != 1 || v.LockCount() != 1 {
			t.Errorf("%d sessions and %d locks are left, want only the other holder's", v.SessionCount(), v.LockCount())
		}
	})
}

// A release that also closes the session makes two changes. If the deadline passes after the first,
// the error must not claim that nothing changed.
func TestLocks_PartialReleaseIsUnknownOutcome(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		sessions, locks := nodetest.LockClients(c, l)
		open := func() uint64 {
			s, err := sessions.OpenSession(t.Context(), &apiv1.OpenSessionRequest{Holder: "h"})
			if err != nil {
				t.Fatal(err)
			}
			return s.Session.Id
		}
		for _, o := range c.Others(l) {
			c.Network.Delay(l.Host, o.Host, 20*time.Millisecond)
			c.Network.Delay(o.Host, l.Host, 20*time.Millisecond)
		}
		blocks := apiv1.NewBlocksClient(c.Dial("client", l))
		between := false
		for d := 100 * time.Millisecond; d < 2*time.Second && !between; d += 50 * time.Millisecond {
			id := open()
			if _, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: "n", Session: id}); err != nil {
				t.Fatal(err)
			}
			short, end := context.WithTimeout(t.Context(), d)
			// Several entries' worth of commands of the same priority arrive after the release.
			// Closing the session must wait for them.
			var others sync.WaitGroup
			for range 500 {
				others.Go(func() {
					time.Sleep(time.Millisecond)
					_, _ = blocks.Unblock(t.Context(), &apiv1.UnblockRequest{Kind: "file", Key: strings.Repeat("k", placement.KeyBytesMax)})
				})
			}
			_, err := locks.ReleaseLock(short, &apiv1.ReleaseLockRequest{Name: "n", Session: id, Close: true})
			end()
			others.Wait()
			r, _, _ := apiv1.ReasonOf(err)
			_, got := locks.GetLock(t.Context(), &apiv1.GetLockRequest{Name: "n"})
			if err != nil && got != nil && r != apiv1.ReasonOutcomeUnknown {
				t.Errorf("within %v: got %v, and the lock was released, want OUTCOME_UNKNOWN", d, err)
			}
			between = err != nil && strings.Contains(err.Error(), "partly applied")
			if _, err := sessions.CloseSession(t.Context(), &apiv1.CloseSessionRequest{Session: id}); err != nil && got == nil {
				t.Error(err)
			}
		}
		if !between {
			t.Error("no deadline passed between the release and the close of the session")
		}
	})
}

// The error for an invalid lock call names the rule that it breaks.
func TestLocks_InvalidRequests(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx := context.Background()
		sessions, locks := nodetest.LockClients(c, c.Leader(nil))
		open := func(r *apiv1.OpenSessionRequest) func() error {
			return func() error { _, err := sessions.OpenSession(ctx, r); return err }
		}
		acquire := func(r *apiv1.AcquireLockRequest) func() error {
			return func() error { _, err := locks.AcquireLock(ctx, r); return err }
		}
		d := durationpb.New
		far, before := &durationpb.Duration{Seconds: math.MaxInt64, Nanos: math.MaxInt32}, &durationpb.Duration{Seconds: math.MinInt64}
		for _, tt := range []struct {
			name   string
			call   func() error
			reason apiv1.Reason
			text   string
		}{
			{"TTL of zero", open(&apiv1.OpenSessionRequest{Holder: "h", Ttl: d(0)}), apiv1.ReasonInvalidArgument, "ttl: 0s: 1s to 5m0s is allowed"},
			{"TTL below a round trip", open(&apiv1.OpenSessionRequest{Holder: "h", Ttl: d(time.Millisecond)}), apiv1.ReasonInvalidArgument, "1s to 5m0s"},
			{"TTL of a year", open(&apiv1.OpenSessionRequest{Holder: "h", Ttl: d(365 * 24 * time.Hour)}), apiv1.ReasonInvalidArgument, "1s to 5m0s"},
			{"maximum TTL", open(&apiv1.OpenSessionRequest{Holder: "h", Ttl: far}), apiv1.ReasonInvalidArgument, "1s to 5m0s"},
			{"minimum TTL", open(&apiv1.OpenSessionRequest{Holder: "h", Ttl: before}), apiv1.ReasonInvalidArgument, "1s to 5m0s"},
			{"no holder", open(&apiv1.OpenSessionRequest{}), apiv1.ReasonInvalidArgument, "holder: the name is empty"},
			{"long holder", open(&apiv1.OpenSessionRequest{Holder: strings.Repeat("h", 129)}), apiv1.ReasonInvalidArgument, "129 bytes, at most 128"},
			{"control character in the holder", open(&apiv1.OpenSessionRequest{Holder: "a\a"}), apiv1.ReasonInvalidArgument, "control character U+0007"},
			{"long owner", open(&apiv1.OpenSessionRequest{Holder: "h", Owner: strings.Repeat("h", 256)}), apiv1.ReasonInvalidArgument, "256 bytes, at most 255"},
			{"no name", acquire(&apiv1.AcquireLockRequest{Session: 1}), apiv1.ReasonInvalidArgument, "name: the name is empty"},
			{"long name", acquire(&apiv1.AcquireLockRequest{Name: strings.Repeat("n", 513), Session: 1}), apiv1.ReasonInvalidArgument, "513 bytes, at most 512"},
			{"mode", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Mode: 9}), apiv1.ReasonInvalidArgument, "mode"},
			{"negative mode", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Mode: math.MinInt32}), apiv1.ReasonInvalidArgument, "mode"},
			{"no permits", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Mode: apiv1.LockMode_SEMAPHORE}), apiv1.ReasonInvalidArgument, "permits"},
			{"permits", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Mode: apiv1.LockMode_SEMAPHORE, Permits: math.MaxUint32}), apiv1.ReasonInvalidArgument, "1 to 32768"},
			{"permits of no semaphore", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Permits: 1}), apiv1.ReasonInvalidArgument, "only a semaphore"},
			{"wait", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Wait: d(61 * time.Second)}), apiv1.ReasonInvalidArgument, "0 to 1m0s"},
			{"minimum wait", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Wait: before}), apiv1.ReasonInvalidArgument, "0 to 1m0s"},
			{"delay", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: 1, Delay: far}), apiv1.ReasonInvalidArgument, "0 to 5m0s"},
			{"stay without a session", acquire(&apiv1.AcquireLockRequest{Name: "n", Holder: "h", Stay: true}), apiv1.ReasonInvalidArgument, "stay"},
			{"no holder of a session for the lock", acquire(&apiv1.AcquireLockRequest{Name: "n"}), apiv1.ReasonInvalidArgument, "holder"},
			{"no such session", acquire(&apiv1.AcquireLockRequest{Name: "n", Session: math.MaxUint64}), apiv1.ReasonLockLost, "the session has ended"},
			{"keep of no session", func() error { _, err := sessions.KeepSession(ctx, &apiv1.KeepSessionRequest{}); return err }, apiv1.ReasonLockLost, "session 0 has ended"},
			{"close of session zero", func() error { _, err := sessions.CloseSession(ctx, &apiv1.CloseSessionRequest{}); return err }, apiv1.ReasonInvalidArgument, "the session is zero"},
			{"release of no session", func() error { _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "n"}); return err }, apiv1.ReasonInvalidArgument, "the session is zero"},
			{"release of an unknown lock", func() error {
				_, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "n", Session: 9})
				return err
			}, apiv1.ReasonLockNotFound, `"n"`},
			{"release that cancels no request", func() error {
				_, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "n", Session: 9, Cancels: "x"})
				return err
			}, apiv1.ReasonInvalidArgument, "must be a nonzero ULID"},
			{"break of an unknown lock", func() error { _, err := locks.BreakLock(ctx, &apiv1.BreakLockRequest{Name: "n"}); return err }, apiv1.ReasonLockNotFound, `"n"`},
			{"renewal in an unknown session", func() error {
				_, err := locks.RenewLock(ctx, &apiv1.RenewLockRequest{Name: "n", Session: 9})
				return err
			}, apiv1.ReasonLockLost, "session 9 has ended"},
			{"no name to get", func() error { _, err := locks.GetLock(ctx, &apiv1.GetLockRequest{}); return err }, apiv1.ReasonInvalidArgument, "the name is empty"},
			{"page token", func() error { _, err := locks.ListLocks(ctx, &apiv1.ListLocksRequest{PageToken: "\n"}); return err }, apiv1.ReasonInvalidArgument, "page token"},
			{"page token of sessions", func() error {
				_, err := sessions.ListSessions(ctx, &apiv1.ListSessionsRequest{PageToken: "x"})
				return err
			}, apiv1.ReasonInvalidArgument, "page token"},
		} {
			err := tt.call()
			if r, _, _ := apiv1.ReasonOf(err); r != tt.reason || !strings.Contains(status.Convert(err).Message(), tt.text) || len(status.Convert(err).Message()) > 400 {
				t.Errorf("%s: %v, want %s and %q", tt.name, err, tt.reason, tt.text)
			}
		}
		if v := c.Save(); v.SessionCount() != 0 || v.LockCount() != 0 {
			t.Errorf("got %d sessions and %d locks, want none", v.SessionCount(), v.LockCount())
		}
	})
}

// Sessions and locks that a restore keeps get their full TTL in the new cluster, and then expire.
// Dropped ones are gone immediately.
func TestLocks_RestoredSessionsGetWholeTTL(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(50, 1)
	e.SetCluster(snapshot.Cluster{ID: "old", Seed: 1, FeatureLevel: 1, MaxMemberTTL: uint64(time.Second)})
	const ttl = 8 * time.Second
	for i := range placement.SessionID(2) {
		e.OpenSession(placement.Session{ID: 4096 + i, TTL: ttl, Holder: fmt.Sprint("h", i)})
		e.AddClaim("nightly", 0, placement.Claim{Token: placement.Epoch(4100 + i), Session: 4096 + i, Mode: placement.LockExclusive})
	}
	e.Grant("nightly")
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.RestoreKeepingLocks(e.Publish())
		s := c.Leader(nil)
		sessions, locks := nodetest.LockClients(c, s)
		begin := time.Now()
		got, err := locks.GetLock(context.Background(), &apiv1.GetLockRequest{Name: "nightly"})
		if err != nil || got.Lock.Held != 1 || got.Lock.Waiting != 1 || got.Lock.Claims[0].Token != 4100 {
			b, _ := json.Marshal(got)
			t.Fatalf("GetLock: got %s, %v, want the holder 4100 and one waiter", b, err)
		}
		for time.Since(begin) < 2*ttl { // keep the second session alive
			if _, err := sessions.KeepSession(context.Background(), &apiv1.KeepSessionRequest{Session: 4097}); err != nil {
				t.Fatal(err)
			}
			l, _ := c.Save().Lock("nightly")
			claim, _, _ := l.Claim(4100)
			if over := claim.Token == 0; over && time.Since(begin) < ttl || !over && time.Since(begin) > ttl*5/4+2*time.Second {
				t.Fatalf("after %v, the first session has expired: got %t, want expiry shortly after %v", time.Since(begin), over, ttl)
			}
			time.Sleep(time.Second)
		}
		if _, held, _ := c.Save().ClaimOf(4097, "nightly"); !held {
			t.Error("the second session does not hold the lock")
		}
	})
}

// Ten thousand calls wait for one lock, and are granted it in the order of their tokens. The lock's
// description stays bounded in size.
func TestLocks_ManyWaitersInOrder(t *testing.T) {
	n := uint32(longtest.Rounds(10_000, 500))
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
		defer cancel()
		sessions, locks := nodetest.LockClients(c, c.Leader(nil))
		ids := make([]uint64, n)
		var tasks sync.WaitGroup
		for i := range ids {
			tasks.Go(func() {
				resp, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: "h", Ttl: durationpb.New(5 * time.Minute)})
				if err != nil {
					t.Error(err)
					return
				}
				ids[i] = resp.Session.Id
			})
		}
		tasks.Wait()
		first, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: ids[0]})
		if err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		last, holders := first.Token, uint32(1)
		for _, id := range ids[1:] {
			tasks.Go(func() {
				resp, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "one", Session: id, Wait: durationpb.New(time.Minute)})
				if err != nil || !resp.Held {
					t.Errorf("acquire: got %v, %v, want the lock", resp, err)
					return
				}
				mu.Lock()
				if resp.Token <= last {
					t.Errorf("token %d was granted after %d, want increasing tokens", resp.Token, last)
				}
				last, holders = resp.Token, holders+1
				mu.Unlock()
				if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "one", Session: id, Token: resp.Token}); err != nil {
					t.Errorf("release: %v", err)
				}
			})
		}
		var lock *apiv1.Lock
		for lock.GetWaiting() != n-1 {
			time.Sleep(10 * time.Millisecond)
			resp, err := locks.GetLock(ctx, &apiv1.GetLockRequest{Name: "one"})
			if err != nil {
				t.Fatal(err)
			}
			lock = resp.Lock
		}
		if lock.Held != 1 || len(lock.Claims) != 100 {
			t.Errorf("got %d holders and %d listed claims, want 1 and 100", lock.Held, len(lock.Claims))
		}
		if _, err := locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: "one", Session: ids[0], Token: first.Token}); err != nil {
			t.Fatal(err)
		}
		tasks.Wait()
		if holders != n {
			t.Errorf("%d sessions got the lock, want %d", holders, n)
		}
		if v := c.Save(); v.LockCount() != 0 || v.ClaimCount() != 0 {
			t.Errorf("%d locks and %d claims are left, want none", v.LockCount(), v.ClaimCount())
		}
	})
}

// ULIDs from one millisecond may be consecutive. The IDs that a call derives for its own steps must
// not collide with the next call's ID.
func TestLocks_SequentialULIDs(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		sessions, locks := nodetest.LockClients(c, c.Leader(nil))
		request := func(n byte) *apiv1.Retry { return &apiv1.Retry{RequestId: ulid.ULID{0: 1, 15: n}.String()} }
		seen := map[uint64]bool{}
		for n := range byte(16) {
			session := uint64(0)
			if n%2 == 1 && n < 8 {
				resp, err := sessions.OpenSession(t.Context(), &apiv1.OpenSessionRequest{Holder: "h", Retry: request(n)})
				if err != nil {
					t.Errorf("session %d: %v", n, err)
					continue
				}
				session = resp.Session.Id
			} else {
				resp, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: fmt.Sprint("lock-", n), Holder: "h", Retry: request(n)})
				if err != nil {
					t.Errorf("lock %d: %v", n, err)
					continue
				}
				session = resp.Session
			}
			if seen[session] {
				t.Errorf("call %d got the session of another call", n)
			}
			seen[session] = true
		}
	})
}

// Queuing a claim is a change, so a leader that loses its tenure while the call waits must report
// an unknown outcome. A call that waits for an existing claim changes nothing, so it is safe to
// retry even if its result is no longer retained.
func TestLocks_LeaderPartitionedDuringWait(t *testing.T) {
	for name, tt := range map[string]struct {
		waits bool // the claim already exists
		want  apiv1.Reason
	}{"new claim": {false, apiv1.ReasonOutcomeUnknown}, "existing claim": {true, apiv1.ReasonNoQuorum}} {
		t.Run(name, func(t *testing.T) {
			nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
				l := c.Leader(nil)
				sessions, locks := nodetest.LockClients(c, l)
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				defer cancel()
				var ids []uint64
				for range 2 {
					s, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: "h"})
					if err != nil {
						t.Fatal(err)
					}
					ids = append(ids, s.Session.Id)
				}
				if r, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "n", Session: ids[0]}); err != nil || !r.Held {
					t.Fatalf("first session: got %v, %v, want the lock", r, err)
				}
				ask := func(wait time.Duration) (*apiv1.AcquireLockResponse, error) {
					return locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
						Name: "n", Session: ids[1], Stay: true, Wait: durationpb.New(wait), Retry: &apiv1.Retry{RequestId: "01JD3VXK5N8Y2T3B4C5D6E7F8G"},
					})
				}
				if tt.waits {
					if r, err := ask(10 * time.Millisecond); err != nil || r.Held {
						t.Fatalf("second session: got %v, %v, want a waiting claim", r, err)
					}
				}
				time.AfterFunc(100*time.Millisecond, func() { l.Isolate(true) })
				_, err := ask(10 * time.Second)
				if r, _, _ := apiv1.ReasonOf(err); r != tt.want {
					t.Errorf("the call failed with %v, want %s", err, tt.want)
				}
				l.Isolate(false)
			})
		})
	}
}

// A duplicate of a call that opened a session for a lock may arrive long after the response, under
// another leader. The session is in use, so the duplicate must not close it.
func TestLocks_LateDuplicateKeepsSession(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		_, locks := nodetest.LockClients(c, c.Others(l)[0])
		call := func() (*apiv1.AcquireLockResponse, error) {
			return locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{
				Name: "one", Holder: "h", Ttl: durationpb.New(time.Minute), Retry: &apiv1.Retry{RequestId: "01ARZ3NDEKTSV4RRFFQ69G5FAV"},
			})
		}
		one, err := call()
		if err != nil {
			t.Fatal(err)
		}
		two, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: "two", Session: one.Session})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := locks.ReleaseLock(t.Context(), &apiv1.ReleaseLockRequest{Name: "one", Session: one.Session, Token: one.Token}); err != nil {
			t.Fatal(err)
		}
		l.Kill()
		c.Leader(l)
		time.Sleep(time.Second)
		if r, err := call(); nodetest.Reason(err) != apiv1.ReasonLockLost {
			t.Errorf("late duplicate: got %v, %v, want LOCK_LOST", r, err)
		}
		if r, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: "two", Holder: "other"}); err == nil {
			t.Errorf("another caller got the lock with token %d while token %d is valid", r.Token, two.Token)
		}
		l.Start()
	})
}

// The counter of these UUIDv7s is in the bytes from which a call derives the IDs of its steps.
func TestLocks_SequentialUUIDs(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		_, locks := nodetest.LockClients(c, c.Leader(nil))
		tokens := map[int]uint64{}
		for _, again := range []bool{false, true} {
			for n := range 8 {
				retry := &apiv1.Retry{RequestId: fmt.Sprintf("0192f3a4-5b6c-7%03x-8000-0123456789ab", n), Again: again}
				resp, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: fmt.Sprint("lock-", n), Holder: "h", Retry: retry})
				if err != nil || again && resp.Token != tokens[n] {
					t.Fatalf("call %d, again %t: %v, %v; the first token was %d", n, again, resp, err, tokens[n])
				}
				tokens[n] = resp.Token
			}
		}
	})
}

func TestListLocks_Prefix(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		for _, name := range []string{"a", "job", "job/1", "job/2", "jot"} {
			nodetest.HTTP(t, c, s).Do("POST", "/v1/locks/"+name+":acquire", `{"holder":"h","ttl":"1m"}`).OK()
		}
		var got []string
		for req := (&apiv1.ListLocksRequest{Prefix: "job", PageSize: 1}); len(got) < 5; {
			page, err := apiv1.NewLocksClient(c.Dial("client", s)).ListLocks(t.Context(), req)
			if err != nil || len(page.Locks) != 1 || page.Locks[0].Claims[0].Claimed == nil {
				t.Fatalf("got %v, %v; want one lock with the time of its claim", page, err)
			}
			got, req.PageToken = append(got, page.Locks[0].Name), page.NextPageToken
			if req.PageToken == "" {
				break
			}
		}
		if want := []string{"job", "job/1", "job/2"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
