package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// joinHost returns a client of the cluster and joins a member m1.
func joinHost(t *testing.T, c *raftnodetest.Cluster) (*lookupclient.Client, func()) {
	t.Helper()
	var servers []string
	for _, s := range c.Servers {
		servers = append(servers, s.Host+":7420")
	}
	client, _, leave := nodetest.JoinFileHost(t, c.Network.Host("m1").Dial, nodetest.MemberNow, servers...)
	return client, leave
}

// A restored cluster has the snapshot's placements and a new ID. It starts when all leases of the
// old cluster must have expired. Other servers join it and become voters, and its epochs are larger
// than all that the old cluster issued.
func TestRestore_StartsNewCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		old := c.Leader(nil).Node.Cluster()
		client, leave := joinHost(t, c)
		before := nodetest.PlaceAll(t, client, nodetest.Files(0, 20))
		v := c.Save()
		after := nodetest.PlaceAll(t, client, nodetest.Files(20, 40)) // these are not in the snapshot
		highest := after[0].Placement.Epoch
		for _, r := range after {
			highest = max(highest, r.Placement.Epoch)
		}
		if err := client.Remove(context.Background(), nodetest.File("3"), 0, nil); err != nil {
			t.Fatal(err)
		}
		leave()

		c.Restore(v)
		begin := time.Now()
		l := c.Leader(nil)
		if took := time.Since(begin); took < lease.Stretch(raftnode.MemberTTLDefault) || took > 10*time.Second {
			t.Errorf("the restored cluster has a leader after %v, want between one lease and 10s", took)
		}
		if l != c.Servers[0] || l.Node.Cluster() == old {
			t.Errorf("%s leads cluster %s, want s1 and another cluster than %s", l.Name, l.Node.Cluster(), old)
		}
		led := time.Now()
		client, leave = joinHost(t, c)
		defer leave()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		now, err := client.LookupAll(ctx, nodetest.Files(0, 40))
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range now {
			switch {
			case i >= 20 && !errors.Is(r.Err, lookupclient.ErrNotPlaced):
				t.Errorf("placement %d is not in the snapshot: got %+v, want ErrNotPlaced", i, r)
			case i < 20 && (r.Err != nil || r.Placement.Epoch != before[i].Placement.Epoch || r.Placement.Member != before[i].Placement.Member):
				t.Errorf("placement %d: got %+v, want %+v", i, r, before[i])
			}
		}
		for i, r := range nodetest.PlaceAll(t, client, nodetest.Files(20, 40)) {
			if r.Placement.Epoch <= highest {
				t.Errorf("placement %d: got epoch %#x, want more than the old cluster's %#x", i, r.Placement.Epoch, highest)
			}
		}
		// The previous incarnation of m1 coexists with the new one, and keeps its placements until
		// its lease must have expired.
		states := map[apiv1.Member_State]int{}
		members, err := apiv1.NewMembersClient(client.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range members.Members {
			states[m.State]++
		}
		if states[apiv1.Member_LIVE] != 1 || states[apiv1.Member_SUPERSEDED] != 1 {
			t.Errorf("members: got %v, want one live and one superseded", members.Members)
		}
		for {
			if _, err := client.Lookup(ctx, nodetest.File("1")); errors.Is(err, lookupclient.ErrNotPlaced) {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
		if took := time.Since(led); took < lease.Stretch(raftnode.MemberTTLDefault)-100*time.Millisecond || took > 9*time.Second {
			t.Errorf("the old incarnation's placements ended %v after the election, want between one lease and 9s", took)
		}
		for i, r := range nodetest.PlaceAll(t, client, nodetest.Files(0, 20)) {
			if r.Placement.Epoch <= highest {
				t.Errorf("placement %d: got epoch %#x, want more than the old cluster's %#x", i, r.Placement.Epoch, highest)
			}
		}
		// The other servers become voters, so any two of the three are a majority.
		nodetest.AwaitConvergence(t, c, 3)
		for {
			voters := 0
			for _, s := range nodetest.Status(t, c, l).Servers {
				if s.Role != apiv1.Role_NONVOTER {
					voters++
				}
			}
			if voters == 3 {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
		l.Kill()
		c.Leader(l)
		l.Start()
		nodetest.AwaitConvergence(t, c, 3)
		// A second restore increases the generation again. Only the first start waits.
		w := c.Save()
		if w.Cluster.Generation != 1 || v.Cluster.Generation != 0 {
			t.Errorf("generations %d and %d, want 0 and 1", v.Cluster.Generation, w.Cluster.Generation)
		}
		c.Restore(w)
		first := c.Leader(nil)
		if got := c.Save().Cluster; got.Generation != 2 || got.ID != first.Node.Cluster() || got.ID == w.Cluster.ID {
			t.Errorf("restored again: got %+v, want generation 2 and a new ID", got)
		}
		for _, s := range c.Servers {
			s.Kill()
		}
		begin = time.Now()
		for _, s := range c.Servers {
			s.Start()
		}
		c.Leader(nil)
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("the second start took %v, want at most 5s", took)
		}
	})
}

// A server that is stopped while it waits for the old leases starts the whole wait again.
func TestRestore_RestartRepeatsWait(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Restore(c.Save())
		s := c.Servers[0]
		time.Sleep(5 * time.Second)
		s.Stop()
		begin := time.Now()
		s.Start()
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_, err := apiv1.NewClusterClient(c.Dial("client", s)).Status(ctx, &apiv1.StatusRequest{})
		if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonNoLeader || !strings.Contains(err.Error(), "previous cluster") {
			t.Errorf("Status during the wait: got %v, want NO_LEADER about the previous cluster", err)
		}
		w := nodetest.HTTP(t, c, s)
		if a := w.Get("/readyz"); a.Status != 503 || !strings.Contains(string(a.Body), "previous cluster") || strings.Contains(string(a.Body), "form a cluster") {
			t.Errorf("/readyz during the wait: got %d, %s, want 503 about the previous cluster", a.Status, a.Body)
		}
		c.Leader(nil)
		if took := time.Since(begin); took < lease.Stretch(raftnode.MemberTTLDefault) {
			t.Errorf("the server became leader after %v, want at least one lease", took)
		}
	})
}

// A server of the old cluster that still has its disk cannot join the restored cluster.
func TestRestore_RejectsOldServer(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		disk := c.Servers[1].Dir
		c.Restore(c.Save())
		c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		back := c.Servers[1]
		back.Stop()
		back.Dir = disk
		back.Start()
		wantRefusal(t, back, raftnode.ErrForeignCluster, "--data-dir")
	})
}

func TestRestore_Refusals(t *testing.T) {
	full := t.TempDir()
	if err := os.WriteFile(filepath.Join(full, "x"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	at := func(c snapshot.Cluster) *snapshot.View {
		e := snapshot.NewEditor(snapshot.Empty())
		e.SetPosition(9, 1)
		e.SetCluster(c)
		return e.Publish()
	}
	good := at(snapshot.Cluster{ID: "C"})
	for _, tt := range []struct {
		name string
		c    raftnode.RestoreConfig
		want error
	}{
		{"a nonempty directory", raftnode.RestoreConfig{Name: "s1", DataDir: full, View: good}, raftnode.ErrNotEmpty},
		{"a file", raftnode.RestoreConfig{Name: "s1", DataDir: filepath.Join(full, "x"), View: good}, raftnode.ErrDataDir},
		{"generations exhausted", raftnode.RestoreConfig{Name: "s1", DataDir: filepath.Join(full, "a"), View: at(snapshot.Cluster{ID: "C", Generation: fsm.GenerationMax})}, fsm.ErrGenerations},
		{"no state", raftnode.RestoreConfig{Name: "s1", DataDir: filepath.Join(full, "b"), View: snapshot.Empty()}, fsm.ErrNoState},
	} {
		for _, dry := range []bool{true, false} {
			tt.c.DryRun = dry
			if _, err := raftnode.Restore(tt.c); !errors.Is(err, tt.want) {
				t.Errorf("%s: %v, want %v", tt.name, err, tt.want)
			}
		}
	}
	_, err := raftnode.Restore(raftnode.RestoreConfig{Name: "a b", View: good})
	var field *raftnode.FieldError
	if list, ok := err.(interface{ Unwrap() []error }); !ok || len(list.Unwrap()) != 2 || !errors.As(err, &field) || field.Field != "Name" {
		t.Errorf("a bad name and no directory: got %v, want two errors, the first for Name", err)
	}
	if v, err := raftnode.Restore(raftnode.RestoreConfig{Name: "s1", DataDir: filepath.Join(full, "c"), View: good, DryRun: true, Now: raftnode.ClockStart()}); err != nil || v.Cluster.Generation != 1 {
		t.Errorf("dry run: got %v, want generation 1", err)
	}
	if entries, err := os.ReadDir(full); err != nil || len(entries) != 1 {
		t.Errorf("the directory has %v, %v, want it unchanged", entries, err)
	}
}

// A directory from an interrupted restore is rejected with a hint.
func TestRestore_RejectsInterruptedRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, nil)
		defer c.Close()
		s := c.Add("s1")
		if err := os.WriteFile(filepath.Join(s.Dir, "RESTORING"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var refused *raftnode.RefusedError
		if err := s.TryStart(); !errors.As(err, &refused) || !errors.Is(err, raftnode.ErrDataDir) {
			t.Errorf("start: got %v, want ErrDataDir with a hint", err)
		}
	})
}

// Lock holders of the previous cluster may have longer leases than its members. Only locks wait for
// those, unless the operator asserts that the holders have stopped.
func TestRestore_OnlyLocksWaitForSessionTTL(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(5, 1)
	e.SetCluster(snapshot.Cluster{ID: "C", Seed: 1, FeatureLevel: 1, MaxMemberTTL: uint64(5 * time.Second)})
	e.OpenSession(placement.Session{ID: 4096, TTL: time.Minute, Holder: "h"})
	e.AddClaim("nightly", 0, placement.Claim{Token: 4097, Session: 4096, Mode: placement.LockExclusive, Delay: time.Minute})
	e.Grant("nightly")
	for _, keep := range []bool{false, true} {
		for _, ended := range []bool{false, true} {
			path := filepath.Join(t.TempDir(), "s1")
			v, err := raftnode.Restore(raftnode.RestoreConfig{Name: "s1", DataDir: path, View: e.Publish(), KeepLocks: keep, HoldersEnded: ended})
			if err != nil {
				t.Fatal(err)
			}
			if _, there := v.Lock("nightly"); there != keep {
				t.Errorf("KeepLocks %t: the lock exists: %t", keep, there)
			}
			_, c, waits := fsm.FormerHolders(v)
			s, _ := v.Session(c.Session)
			if waits == ended || waits && (s.TTL != placement.SessionTTLMax || c.Delay != time.Minute) {
				t.Errorf("HoldersEnded %t: got wait %t with TTL %v and delay %v; want the longest TTL and 1m unless the holders have ended", ended, waits, s.TTL, c.Delay)
			}
			d, err := storage.OpenDir(path)
			if err != nil {
				t.Fatal(err)
			}
			id, ok, err := d.LoadIdentity()
			if err != nil || !ok || id.FormerTTL != 5*time.Second {
				t.Errorf("the server waits for leases of %v, %v; want 5 s", id.FormerTTL, err)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// A lock that was granted after the snapshot gets no second holder while the first may still rely
// on it. A lock in the snapshot keeps its lock-delay. Both hold across a change of leader. A caller
// either waits or gets an error that explains the delay.
func TestRestore_WaitsForLocksMissingFromSnapshot(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		ctx := t.Context()
		_, locks := nodetest.LockClients(c, c.Leader(nil))
		const delay = time.Minute
		if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "graceful", Holder: "old", Delay: durationpb.New(delay)}); err != nil {
			t.Fatal(err)
		}
		file := c.Save()
		if _, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "nightly", Holder: "old", Ttl: durationpb.New(placement.SessionTTLMax)}); err != nil {
			t.Fatal(err)
		}
		c.Restore(file)
		begin := time.Now()
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		sessions, locks := nodetest.LockClients(c, l)
		_, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "nightly", Holder: "new"})
		if nodetest.Reason(err) != apiv1.ReasonLockHeld || !strings.Contains(err.Error(), "was restored") {
			t.Errorf("AcquireLock: got %v, want LOCK_HELD about the restore", err)
		}
		if _, err := locks.GetLock(ctx, &apiv1.GetLockRequest{Name: "nightly"}); nodetest.Reason(err) != apiv1.ReasonLockHeld {
			t.Errorf("GetLock: got %v, want LOCK_HELD", err)
		}
		opened, err := sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{Holder: "new", Ttl: durationpb.New(placement.SessionTTLMax)})
		if err != nil {
			t.Fatal(err)
		}
		staying := &apiv1.AcquireLockRequest{Name: "nightly", Session: opened.Session.Id, Wait: durationpb.New(time.Second), Stay: true}
		if got, err := locks.AcquireLock(ctx, staying); err != nil || got.Held {
			t.Errorf("the caller that kept waiting: got %v, %v, want a waiting claim", got, err)
		}
		time.Sleep(10 * time.Second)
		l.Kill()
		led := c.Leader(l)
		_, locks = nodetest.LockClients(c, led)
		for {
			got, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: "nightly", Holder: "new", Wait: durationpb.New(50 * time.Second)})
			if err == nil && got.Held {
				break
			}
			if nodetest.Reason(err) != apiv1.ReasonLockHeld {
				t.Fatal(err)
			}
		}
		least := lease.Stretch(placement.SessionTTLMax) + lease.Stretch(delay)
		if took := time.Since(begin); took < least || took > least+30*time.Second {
			t.Errorf("a lock was granted %v after the restore, want slightly more than %v", took, least)
		}
		if v := c.Save(); v.LockCount() != 1 {
			t.Errorf("got %d locks, want 1", v.LockCount())
		}
	})
}

// An operator who did not pass HoldersEnded can end the wait later, by releasing the lock that
// represents the previous cluster's locks.
func TestRestore_OperatorEndsLockWait(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Restore(c.Save())
		_, locks := nodetest.LockClients(c, c.Leader(nil))
		granted := make(chan error, 1)
		go func() {
			_, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: "nightly", Holder: "new", Wait: durationpb.New(30 * time.Second)})
			granted <- err
		}()
		time.Sleep(time.Second)
		list, err := locks.ListLocks(t.Context(), &apiv1.ListLocksRequest{})
		if err != nil || len(list.Locks) != 1 {
			t.Fatalf("ListLocks: got %v, %v, want one lock", list, err)
		}
		former := list.Locks[0]
		_, err = locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: "nightly", Holder: "hasty"})
		if how := fmt.Sprintf("berth lock release '%s' --session %d", former.Name, former.Claims[0].Session); err == nil || !strings.Contains(err.Error(), how) {
			t.Errorf("%v, want %s", err, how)
		}
		if _, err := locks.ReleaseLock(t.Context(), &apiv1.ReleaseLockRequest{Name: former.Name, Session: former.Claims[0].Session, Close: true}); err != nil {
			t.Fatal(err)
		}
		if err := <-granted; err != nil {
			t.Error(err)
		}
	})
}

func TestRolesRestoreWait(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		time.Sleep(time.Second)
		c.Restore(nodetest.Must(c.Leader(nil).Node.FreshView(t.Context())))
		leader := c.Leader(nil)
		time.Sleep(5 * time.Second)
		name, wait, _ := fsm.FormerHolders(nodetest.Must(leader.Node.FreshView(t.Context())))
		release := &apiv1.ReleaseLockRequest{Name: name, Session: uint64(wait.Session)}
		for _, s := range []*raftnodetest.Server{leader, c.Others(leader)[0]} {
			limited := c.Caller(s, c.Issue("ops", mtls.Profile{Role: role.Operator, Kinds: []string{"cart"}}))
			for way, err := range map[string]error{
				"release": limited.Call(t.Context(), apiv1.Locks_ReleaseLock_FullMethodName, release),
				"close":   limited.Call(t.Context(), apiv1.Sessions_CloseSession_FullMethodName, &apiv1.CloseSessionRequest{Session: release.Session}),
				"renew":   limited.Call(t.Context(), apiv1.Sessions_KeepSession_FullMethodName, &apiv1.KeepSessionRequest{Session: release.Session}),
			} {
				nodetest.WantReason(t, way+" at "+s.Name, err, apiv1.ReasonPermissionDenied, "affects every kind")
			}
		}
		if err := c.Caller(leader, c.Issue("ops", mtls.Profile{Role: role.Operator})).Call(t.Context(), apiv1.Locks_ReleaseLock_FullMethodName, release); err != nil {
			t.Errorf("an operator of all kinds: %v", err)
		}
	})
}

// A cluster is restored on its first server while the old servers still run and have a leader. A
// restore is deliberate, so the restored server keeps running.
func TestRestore_WhileOldClusterRuns(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		c.Join, c.Expect = nil, 1
		if c.Name != "s1" {
			c.Join, c.Expect = []string{"s1:7421"}, 0
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers are voters
		v := c.Save()
		first := c.Servers[0]
		first.Kill()
		first.Dir = t.TempDir()
		if _, err := raftnode.Restore(raftnode.RestoreConfig{Name: first.Name, DataDir: first.Dir, View: v, Now: raftnode.ClockStart()}); err != nil {
			t.Fatal(err)
		}
		first.Start()
		time.Sleep(time.Minute)
		c.Leader(first)
		if !first.Node.IsLeader() {
			t.Error("the restored cluster has no leader")
		}
	})
}
