package contract_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/contract"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/placement/placementtest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// world is a cluster in virtual time whose clients are each configured with one server.
type world struct {
	t       testing.TB
	c       *raftnodetest.Cluster
	clients int
}

func newWorld(t testing.TB) *world { return newWorldOf(t, 3) }

func newWorldOf(t testing.TB, servers int) *world {
	w := &world{t: t, c: raftnodetest.NewCluster(t, servers, nil)}
	t.Cleanup(w.c.Close)
	w.c.Leader(nil)
	return w
}

func (w *world) client(host string) *lookupclient.Client {
	server := w.c.Servers[w.clients%len(w.c.Servers)].Host
	w.clients++
	h := w.c.Network.Host(host)
	c, err := lookupclient.Open(lookupclient.Config{
		Servers: []string{server + ":7420"}, Timeout: 10 * time.Second,
		Dial: func(ctx context.Context, a string) (net.Conn, error) { return h.Dial(ctx, a) },
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

// now reads the servers' clock.
func now() time.Duration { return time.Duration(raftnodetest.Now()) }

func (w *world) storage(config contract.Config) (*contract.Storage, string) {
	host := fmt.Sprint("client-", w.clients)
	if config.Now == nil {
		config.Now = now
	}
	s, err := contract.NewStorage(w.client(host), config)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		over, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Close(over)
	})
	return s, host
}

func (w *world) open() placementtest.Instance {
	s, _ := w.storage(contract.Config{})
	return placementtest.Instance{Locker: s, Storage: s, Activator: contract.NewActivator(w.client(fmt.Sprint("activator-", w.clients)))}
}

// host joins a member.
func (w *world) host(member placement.MemberID, kinds map[string]func(placement.Identity) error) {
	config := lookupclient.MemberConfig{
		Name: member, Address: string(member) + ":9000", Kinds: map[string]lookupclient.Kind{},
		Now: now,
	}
	for kind, begin := range kinds {
		config.Kinds[kind] = lookupclient.Kind{Activate: func(_ context.Context, a *lookupclient.Activation) error { return begin(a.Identity) }}
	}
	h := w.c.Network.Host(string(member))
	var servers []string
	for _, s := range w.c.Servers {
		servers = append(servers, s.Host+":7420")
	}
	c, err := lookupclient.Open(lookupclient.Config{Servers: servers, Dial: func(ctx context.Context, a string) (net.Conn, error) { return h.Dial(ctx, a) }})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	m, err := c.Join(ctx, config)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		m.Close()
		_ = c.Close()
	})
}

// The contract suite passes with clients connected to different servers.
func TestContracts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	placementtest.Run(t, clusterFactory)
}

var clusterFactory = placementtest.Factory{
	New: func(t testing.TB) placementtest.Place {
		w := newWorld(t)
		return placementtest.Place{Open: w.open, Host: w.host}
	},
	Bubble: synctest.Test,
}

// The contract suite passes while one call in five fails.
func TestContracts_CallsFail(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	placementtest.Run(t, placementtest.Failing(clusterFactory, 1))
}

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

var (
	cart             = placement.Identity{Kind: "cart", Key: "1"}
	sampleActivation = placement.StoredActivation{Member: "member-1", Ref: "pid-1"}
)

func store(t testing.TB, s *contract.Storage, id placement.Identity, a placement.StoredActivation) {
	t.Helper()
	l, err := s.TryAcquire(within(t), id)
	if err == nil {
		err = s.Store(within(t), l, a)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A partitioned Storage detects the loss by its own clock before another one can store.
func TestStorage_LostOnPartition(t *testing.T) {
	testLostBeforeNextStore(t, func(*world) {})
}

// The same holds if the activation's lock is broken during the partition.
func TestStorage_LostOnPartitionAndBreak(t *testing.T) {
	testLostBeforeNextStore(t, func(w *world) {
		api := apiv1.NewLocksClient(w.client("operator").Conn())
		list, err := api.ListLocks(within(w.t), &apiv1.ListLocksRequest{PageToken: "berth.storage/default/stored/"})
		if err != nil || len(list.Locks) != 1 {
			w.t.Fatalf("ListLocks = %v, %v; want one lock", list, err)
		}
		if _, err := api.BreakLock(within(w.t), &apiv1.BreakLockRequest{Name: list.Locks[0].Name}); err != nil {
			w.t.Fatal(err)
		}
	})
}

func testLostBeforeNextStore(t *testing.T, meanwhile func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		lost := make(chan time.Time, 1)
		s, host := w.storage(contract.Config{OnLost: func(id placement.Identity, a placement.StoredActivation) {
			if id != cart || a != sampleActivation {
				t.Errorf("OnLost(%v, %v), want %v, %v", id, a, cart, sampleActivation)
			}
			lost <- time.Now()
		}})
		store(t, s, cart, sampleActivation)
		other, _ := w.storage(contract.Config{})
		w.c.Network.Isolate(host, true, "s1", "s2", "s3")
		meanwhile(w)
		for {
			l, err := other.TryAcquire(within(t), cart)
			if err == nil {
				if err := other.Store(within(t), l, placement.StoredActivation{Member: "member-2", Ref: "pid-2"}); err != nil {
					t.Fatal(err)
				}
				break
			}
			if !errors.Is(err, placement.ErrNotGranted) {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		select {
		case at := <-lost:
			t.Logf("OnLost was called %v earlier", time.Since(at))
		default:
			t.Error("another Storage stored before OnLost was called")
		}
		w.c.Network.Isolate(host, false, "s1", "s2", "s3")
	})
}

// During a system suspend, timers stop but the clock advances. The loss is reported as soon as the
// process resumes, even with a renewal in flight. A backward clock jump has the same effect.
func TestStorage_LostOnClockJump(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		for _, cut := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				var skip atomic.Int64
				lost := make(chan placement.Identity, 10)
				s, host := w.storage(contract.Config{
					OnLost: func(id placement.Identity, _ placement.StoredActivation) { lost <- id },
					Now:    func() time.Duration { return now() + time.Duration(skip.Load()) },
				})
				store(t, s, cart, sampleActivation)
				time.Sleep(3 * time.Second)
				w.c.Network.Isolate(host, cut, "s1", "s2", "s3")
				time.Sleep(2 * time.Second)
				if len(lost) != 0 {
					t.Fatal("OnLost was called before the jump")
				}
				skip.Store(int64(jump))
				time.Sleep(100 * time.Millisecond)
				if len(lost) != 1 || <-lost != cart {
					t.Errorf("jump %v, partitioned %t: OnLost was not called once for the cart", jump, cut)
				}
			})
		}
	}
}

// OnLost is called for a removal by another Storage, but not for a local one.
func TestStorage_LostOnRemoteRemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		lost := make(chan placement.Identity, 10)
		s, _ := w.storage(contract.Config{OnLost: func(id placement.Identity, _ placement.StoredActivation) { lost <- id }})
		other, _ := w.storage(contract.Config{})
		second := placement.Identity{Kind: "cart", Key: "2"}
		store(t, s, cart, sampleActivation)
		store(t, s, second, sampleActivation)
		if err := other.Remove(within(t), cart, sampleActivation); err != nil {
			t.Fatal(err)
		}
		if err := s.Remove(within(t), second, sampleActivation); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // a renewal is sent after 1.25 s and completes within half a second
		if len(lost) != 1 || <-lost != cart {
			t.Errorf("%d calls of OnLost remain, want one for the remote removal only", len(lost))
		}
	})
}

// A stored activation survives a leader change and ends when its Storage is closed.
func TestStorage_SurvivesFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := w.c.Leader(nil)
		w.clients = 0
		for w.c.Servers[w.clients] == l {
			w.clients++
		}
		lost := 0
		s, _ := w.storage(contract.Config{OnLost: func(placement.Identity, placement.StoredActivation) { lost++ }})
		store(t, s, cart, sampleActivation)
		l.Kill()
		w.c.Leader(l)
		time.Sleep(20 * time.Second)
		if a, ok, err := s.Load(within(t), cart); err != nil || !ok || a != sampleActivation {
			t.Errorf("after a failover Load = %v, %t, %v; want %v", a, ok, err, sampleActivation)
		}
		for w.c.Servers[w.clients%3] == l {
			w.clients++
		}
		other, _ := w.storage(contract.Config{})
		if err := s.Close(within(t)); err != nil {
			t.Error(err)
		}
		if err := s.Close(within(t)); err != nil {
			t.Errorf("again: %v", err)
		}
		if a, ok, err := other.Load(within(t), cart); err != nil || ok {
			t.Errorf("after Close Load = %v, %t, %v; want nothing stored", a, ok, err)
		}
		if _, err := s.TryAcquire(within(t), cart); !errors.Is(err, lookupclient.ErrClosed) {
			t.Errorf("after Close: %v, want ErrClosed", err)
		}
		if lost != 0 {
			t.Errorf("OnLost was called %d times, want 0", lost)
		}
	})
}

// Close returns when its context is done, even if an earlier request is still unanswered.
func TestStorage_CloseHonorsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOf(t, 1)
		s, host := w.storage(contract.Config{Stale: 8 * time.Second})
		store(t, s, cart, sampleActivation)
		w.c.Network.Isolate(host, true, "s1")
		time.Sleep(3 * time.Second) // a renewal is now in flight
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begin := time.Now()
		if err := s.Close(ctx); err == nil {
			t.Error("Close succeeded during a partition, want an error")
		}
		if took := time.Since(begin); took > time.Second {
			t.Errorf("Close took %v, want at most 1s", took)
		}
		w.c.Network.Isolate(host, false, "s1")
	})
}

// A Store concurrent with Close must not leave an activation that is never renewed or reported
// lost. Either Store fails or Close removes it.
func TestStorage_CloseDuringStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOf(t, 1)
		other, _ := w.storage(contract.Config{})
		closed := 0
		for i := range 40 {
			id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
			s, host := w.storage(contract.Config{})
			w.c.Network.Delay(host, "s1", 2*time.Millisecond)
			l, err := s.TryAcquire(within(t), id)
			if err != nil {
				t.Fatalf("%d ms: %v", i, err)
			}
			stored := make(chan error, 1)
			go func() { stored <- s.Store(within(t), l, sampleActivation) }()
			time.Sleep(time.Duration(i+1) * time.Millisecond)
			if err := s.Close(within(t)); err != nil {
				t.Error(err)
			}
			if err := <-stored; errors.Is(err, lookupclient.ErrClosed) {
				closed++
			} else if err != nil {
				t.Errorf("closed after %d ms: %v", i, err)
			}
			if a, ok, err := other.Load(within(t), id); ok || err != nil {
				t.Fatalf("closed after %d ms: Load = %v, %v; want nothing stored", i, a, err)
			}
		}
		if closed == 0 || closed == 40 {
			t.Errorf("Close interrupted %d of 40 Store calls, want some but not all", closed)
		}
	})
}

// Spaces are isolated from each other and from unrelated locks.
func TestStorage_SpacesAreIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, _ := w.storage(contract.Config{Space: "a"})
		b, _ := w.storage(contract.Config{Space: "b"})
		store(t, a, cart, sampleActivation)
		store(t, b, cart, placement.StoredActivation{Member: "member-2", Ref: "pid-2"})
		if err := b.RemoveMember(within(t), sampleActivation.Member); err != nil {
			t.Fatal(err)
		}
		if got, ok, err := a.Load(within(t), cart); err != nil || !ok || got != sampleActivation {
			t.Errorf("Load = %v, %t, %v; want %v", got, ok, err, sampleActivation)
		}
	})
}

// A Store that is interrupted at any point either completes or stores nothing.
func TestStorage_InterruptedStoreIsAtomic(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, host := w.storage(contract.Config{})
		for _, server := range w.c.Servers {
			w.c.Network.Delay(host, server.Host, time.Millisecond)
		}
		done, short := 0, 0
		for i := range 80 {
			id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
			l, err := s.TryAcquire(within(t), id)
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i)*time.Millisecond)
			err = s.Store(ctx, l, sampleActivation)
			cancel()
			a, ok, loadErr := s.Load(within(t), id)
			if loadErr != nil || ok != (err == nil) || ok && a != sampleActivation {
				t.Errorf("Store within %d ms: %v; Load = %v, %t, %v; want it stored exactly if Store succeeded", i, err, a, ok, loadErr)
			}
			if !ok {
				short++
				continue
			}
			done++
			if err := s.Remove(within(t), id, sampleActivation); err != nil {
				t.Error(err)
			}
		}
		t.Logf("%d completed, %d were interrupted", done, short)
		if done < 5 || short < 5 {
			t.Errorf("%d completed and %d were interrupted, want at least 5 each", done, short)
		}
	})
}

// beginStore acquires the spawn lock of cart and a shared claim to a member's lock, like a Store
// whose process then dies.
func (w *world) beginStore(s *contract.Storage, member string) placement.SpawnLock {
	w.t.Helper()
	l, err := s.TryAcquire(within(w.t), cart)
	if err != nil {
		w.t.Fatal(err)
	}
	session, _, _ := strings.Cut(l.ID, ".")
	number, err := strconv.ParseUint(session, 36, 64)
	if err != nil {
		w.t.Fatal(err)
	}
	_, err = apiv1.NewLocksClient(w.client("dies").Conn()).AcquireLock(within(w.t), &apiv1.AcquireLockRequest{
		Name: "berth.storage/default/member/" + member, Session: number, Mode: apiv1.LockMode_SHARED,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return l
}

// Removing a member keeps a session that has a claim to that member's lock but stored an activation
// of another member.
func TestStorage_RemoveMemberSparesOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		l := w.beginStore(s, "member-2")
		if err := s.Store(within(t), l, sampleActivation); err != nil {
			t.Fatal(err)
		}
		if err := s.RemoveMember(within(t), "member-2"); err != nil {
			t.Fatal(err)
		}
		if a, ok, err := s.Load(within(t), cart); err != nil || !ok || a != sampleActivation {
			t.Errorf("Load = %v, %t, %v; want %v", a, ok, err, sampleActivation)
		}
	})
}

// A Store fails if its member is removed while it is in flight.
func TestStorage_RemoveMemberDuringStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		l := w.beginStore(s, string(sampleActivation.Member))
		if err := s.RemoveMember(within(t), sampleActivation.Member); err != nil {
			t.Fatal(err)
		}
		other := placement.StoredActivation{Member: "member-2", Ref: "pid-2"}
		if err := s.Store(within(t), l, other); !errors.Is(err, placement.ErrLockNotFound) {
			t.Errorf("Store with the lock of that session: %v, want ErrLockNotFound", err)
		}
		if _, ok, err := s.Load(within(t), cart); err != nil || ok {
			t.Errorf("Load = %t, %v; want nothing stored", ok, err)
		}
		store(t, s, cart, other)
	})
}

// Removing a member again restarts its bar. The bar of an old removal has expired.
func TestStorage_RemoveMemberRestartsBar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOf(t, 1)
		s, _ := w.storage(contract.Config{})
		for range 2 {
			if err := s.RemoveMember(within(t), sampleActivation.Member); err != nil {
				t.Fatal(err)
			}
			time.Sleep(placement.MemberBarredMin - 10*time.Second)
		}
		l, err := s.TryAcquire(within(t), cart)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Store(within(t), l, sampleActivation); !errors.Is(err, placement.ErrMemberBarred) {
			t.Errorf("Store: %v, want ErrMemberBarred", err)
		}
		time.Sleep(placement.MemberBarredMin * 5 / 4)
		store(t, s, cart, sampleActivation)
	})
}

// spawnName returns the name of the only spawn lock.
func (w *world) spawnName() string {
	w.t.Helper()
	const root = "berth.storage/default/spawn/"
	resp, err := apiv1.NewLocksClient(w.client("lists").Conn()).ListLocks(within(w.t), &apiv1.ListLocksRequest{PageToken: root})
	if err != nil || len(resp.Locks) == 0 || !strings.HasPrefix(resp.Locks[0].Name, root) {
		w.t.Fatalf("ListLocks = %v, %v; want a spawn lock", resp, err)
	}
	return resp.Locks[0].Name
}

// A Release does not undo an in-flight Store that has already written its record.
func TestStorage_ReleaseDuringStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		l := w.beginStore(s, string(sampleActivation.Member))
		name := strings.Replace(w.spawnName(), "/spawn/", "/stored/", 1) + "/0/" + string(sampleActivation.Member) + "/" + sampleActivation.Ref
		session, _, _ := strings.Cut(l.ID, ".")
		number, _ := strconv.ParseUint(session, 36, 64)
		if _, err := apiv1.NewLocksClient(w.client("stores").Conn()).AcquireLock(within(t), &apiv1.AcquireLockRequest{Name: name, Session: number}); err != nil {
			t.Fatal(err)
		}
		if err := s.Release(within(t), l); err != nil {
			t.Fatal(err)
		}
		if a, ok, err := s.Load(within(t), cart); err != nil || !ok || a != sampleActivation {
			t.Errorf("Load = %v, %t, %v; want %v", a, ok, err, sampleActivation)
		}
	})
}

// Wait calls hold the spawn lock briefly. That must not make TryAcquire fail.
func TestStorage_AcquireOutwaitsWaiters(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		l, err := s.TryAcquire(within(t), cart)
		if err != nil {
			t.Fatal(err)
		}
		name := w.spawnName()
		if err := s.Release(within(t), l); err != nil {
			t.Fatal(err)
		}
		api := apiv1.NewLocksClient(w.client("waits").Conn())
		for _, tt := range []struct {
			passing time.Duration
			want    error
		}{{300 * time.Millisecond, nil}, {3 * time.Second, placement.ErrNotGranted}} {
			resp, err := api.AcquireLock(within(t), &apiv1.AcquireLockRequest{Name: name, Mode: apiv1.LockMode_SHARED, Holder: "storage waits x"})
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan struct{})
			go func() {
				defer close(done)
				time.Sleep(tt.passing)
				if _, err := api.ReleaseLock(within(t), &apiv1.ReleaseLockRequest{Name: name, Session: resp.Session, Close: true}); err != nil {
					t.Error(err)
				}
			}()
			l, err := s.TryAcquire(within(t), cart)
			if !errors.Is(err, tt.want) || tt.want == nil && err != nil {
				t.Errorf("passing %v: %v, want %v", tt.passing, err, tt.want)
			}
			<-done
			if err == nil {
				if err := s.Release(within(t), l); err != nil {
					t.Error(err)
				}
			}
		}
	})
}

// An abandoned Wait does not block TryAcquire, whenever it is canceled and with or without a
// deadline.
func TestStorage_AcquireAfterCanceledWait(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		abandon := func(name string, want error, ctx context.Context) {
			l, err := s.TryAcquire(within(t), cart)
			if err != nil {
				t.Fatal(err)
			}
			if _, _, err := s.Wait(ctx, cart); !errors.Is(err, want) {
				t.Errorf("%s: Wait: %v, want %v", name, err, want)
			}
			if err := s.Release(within(t), l); err != nil {
				t.Fatal(err)
			}
			begin := time.Now()
			if l, err = s.TryAcquire(within(t), cart); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if took := time.Since(begin); took > 200*time.Millisecond {
				t.Errorf("%s: TryAcquire took %v, want at most 200ms", name, took)
			}
			if err := s.Release(within(t), l); err != nil {
				t.Fatal(err)
			}
		}
		for after := 3 * time.Millisecond; after < 4*time.Second; after += after / 3 {
			ctx, cancel := context.WithCancel(within(t))
			time.AfterFunc(after, cancel)
			abandon(fmt.Sprint("canceled after ", after), context.Canceled, ctx)
			ctx, cancel = context.WithTimeout(within(t), after)
			abandon(fmt.Sprint("a deadline of ", after), context.DeadlineExceeded, ctx)
			cancel()
		}
	})
}

// A Wait whose Storage is closed does not block TryAcquire.
func TestStorage_AcquireAfterClosedWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOf(t, 1)
		s, _ := w.storage(contract.Config{Stale: contract.StaleMax})
		for _, canceled := range []bool{true, false} {
			l, err := s.TryAcquire(within(t), cart)
			if err != nil {
				t.Fatal(err)
			}
			client := w.client(fmt.Sprint("waiter, canceled: ", canceled))
			waits, err := contract.NewStorage(client, contract.Config{Now: now})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() {
				_, _, err := waits.Wait(ctx, cart)
				ended <- err
			}()
			time.Sleep(time.Second)
			if canceled {
				cancel()
			}
			if err := waits.Close(within(t)); err != nil {
				t.Error(err)
			}
			_ = client.Close()
			want := lookupclient.ErrClosed
			if canceled {
				want = context.Canceled
			}
			if err := <-ended; !errors.Is(err, want) {
				t.Errorf("canceled %t: Wait = %v, want %v", canceled, err, want)
			}
			cancel()
			if err := s.Release(within(t), l); err != nil {
				t.Fatal(err)
			}
			begin := time.Now()
			if l, err = s.TryAcquire(within(t), cart); err != nil {
				t.Fatalf("canceled %t: TryAcquire: %v", canceled, err)
			}
			if took := time.Since(begin); took > 200*time.Millisecond {
				t.Errorf("canceled %t: TryAcquire took %v, want at most 200ms", canceled, took)
			}
			if err := s.Release(within(t), l); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Wait continues through an outage until its context is done.
func TestStorage_WaitSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOf(t, 1)
		s, _ := w.storage(contract.Config{Stale: contract.StaleMax})
		if _, err := s.TryAcquire(within(t), cart); err != nil {
			t.Fatal(err)
		}
		begin, done := time.Now(), make(chan bool)
		go func() {
			defer close(done)
			if _, ok, err := s.Wait(within(t), cart); ok || err != nil || time.Since(begin) < 31*time.Second {
				t.Errorf("Wait = %t, %v after %v; want false and nil after the outage", ok, err, time.Since(begin))
			}
		}()
		time.Sleep(time.Second)
		w.c.Servers[0].Kill()
		time.Sleep(30 * time.Second)
		w.c.Servers[0].Start()
		<-done
	})
}

// Breaking one of a Storage's locks removes the activation and notifies its owner.
func TestStorage_LostOnBreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		lost := make(chan placement.Identity, 10)
		s, _ := w.storage(contract.Config{OnLost: func(id placement.Identity, _ placement.StoredActivation) { lost <- id }})
		store(t, s, cart, sampleActivation)
		api := apiv1.NewLocksClient(w.client("operator").Conn())
		if _, err := api.BreakLock(within(t), &apiv1.BreakLockRequest{Name: "berth.storage/default/member/member-1"}); err != nil {
			t.Fatal(err)
		}
		if id := <-lost; id != cart {
			t.Errorf("OnLost got %v, want %v", id, cart)
		}
		if a, ok, err := s.Load(within(t), cart); err != nil || ok {
			t.Errorf("Load = %v, %t, %v; want nothing stored", a, ok, err)
		}
		store(t, s, cart, placement.StoredActivation{Member: "member-2", Ref: "pid-2"})
	})
}

// A full Storage rejects another activation, which a different Storage can then store.
func TestStorage_RejectsWhenFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		s.Limit(1)
		store(t, s, cart, sampleActivation)
		l, err := s.TryAcquire(within(t), placement.Identity{Kind: "cart", Key: "2"})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Store(within(t), l, sampleActivation); !errors.Is(err, contract.ErrFull) {
			t.Errorf("one more than the limit: %v, want ErrFull", err)
		}
		other, _ := w.storage(contract.Config{})
		if err := other.Store(within(t), l, sampleActivation); err != nil {
			t.Error(err)
		}
		if err := s.Remove(within(t), cart, sampleActivation); err != nil {
			t.Fatal(err)
		}
		store(t, s, cart, sampleActivation)
	})
}

func TestConfig_Validate(t *testing.T) {
	for _, tt := range []struct {
		c     contract.Config
		valid bool
	}{
		{contract.Config{}, true}, {contract.Config{Space: "proto.actor-1", Stale: time.Second}, true}, {contract.Config{Stale: contract.StaleMax}, true},
		{contract.Config{Space: "a/b"}, false}, {contract.Config{Stale: time.Minute}, false}, {contract.Config{Stale: -1}, false},
	} {
		if err := tt.c.Validate(); (err == nil) != tt.valid {
			t.Errorf("%+v: Validate = %v, want valid: %t", tt.c, err, tt.valid)
		}
		if tt.valid {
			continue
		}
		if _, err := contract.NewStorage(nil, tt.c); err == nil {
			t.Errorf("NewStorage accepted the invalid %+v", tt.c)
		}
	}
}

// The limit also holds for concurrent Store calls.
func TestStorage_LimitUnderConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s, _ := w.storage(contract.Config{})
		s.Limit(2)
		var all sync.WaitGroup
		var stored, full atomic.Int64
		for n := range 6 {
			l, err := s.TryAcquire(within(t), placement.Identity{Kind: "cart", Key: strconv.Itoa(n)})
			if err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				switch err := s.Store(within(t), l, sampleActivation); {
				case err == nil:
					stored.Add(1)
				case errors.Is(err, contract.ErrFull):
					full.Add(1)
				default:
					t.Error(err)
				}
			})
		}
		all.Wait()
		if stored.Load() != 2 || full.Load() != 4 {
			t.Errorf("%d were stored and %d rejected, want 2 and 4", stored.Load(), full.Load())
		}
	})
}
