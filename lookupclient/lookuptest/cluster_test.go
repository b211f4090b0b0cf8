package lookuptest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

var cart = placement.Identity{Kind: "cart", Key: "42"}

// carts returns the configuration of a member that hosts carts and sends each new activation to
// began.
func carts(name string, began chan<- *lookupclient.Activation) lookupclient.MemberConfig {
	return lookupclient.MemberConfig{Name: placement.MemberID(name), Kinds: map[string]lookupclient.Kind{"cart": {Run: func(a *lookupclient.Activation) {
		began <- a
		<-a.Context().Done()
	}}}}
}

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// place places the cart and returns the owner's activation.
func place(t testing.TB, c *lookuptest.Cluster, began <-chan *lookupclient.Activation) *lookupclient.Activation {
	t.Helper()
	p, created, err := c.Client().Place(within(t), cart)
	if err != nil || !created {
		t.Fatalf("Place = %+v, %t, %v; want it created", p, created, err)
	}
	a := <-began
	if a.Epoch != p.Epoch || a.Check() != nil {
		t.Fatalf("the activation has epoch %d and Check = %v, want %d and nil", a.Epoch, a.Check(), p.Epoch)
	}
	return a
}

// In real time, a cluster survives the loss of its leader, and a restarted server rejoins.
func TestCluster_FailoverInRealTime(t *testing.T) {
	began := make(chan *lookupclient.Activation, 10)
	c := lookuptest.Start(t, lookuptest.Config{Members: []lookupclient.MemberConfig{carts("shop-1", began)}})
	if len(c.Servers()) != 3 || c.Member("shop-1") == nil || c.Member("shop-2") != nil {
		t.Fatalf("servers %v, member %v; want 3 servers and only shop-1", c.Servers(), c.Member("shop-1"))
	}
	a := place(t, c, began)
	leader := c.WaitLeader()
	c.Kill(leader)
	c.Kill(leader)
	if next := c.WaitLeader(); next == leader {
		t.Errorf("the killed %s is still the leader", next)
	}
	p, err := c.Client().Lookup(within(t), cart)
	if err != nil || p.Epoch != a.Epoch || a.Check() != nil {
		t.Errorf("after a failover: %+v, %v; the owner: %v; want the same epoch and a valid owner", p, err, a.Check())
	}
	c.Restart(leader)
	for _, s := range c.Servers() {
		if s != leader && s != c.WaitLeader() {
			c.Kill(s) // the majority now needs the restarted server
			break
		}
	}
	if p, err := c.NewClient("another").Lookup(within(t), cart); err != nil || p.Epoch != a.Epoch {
		t.Errorf("Lookup with the restarted server = %+v, %v; want the same epoch", p, err)
	}
}

// A partitioned member stops its activations by its own clock before another member gets them.
func TestCluster_CutMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := make(chan *lookupclient.Activation, 10)
		c := lookuptest.Start(t, lookuptest.Config{Members: []lookupclient.MemberConfig{carts("shop-1", began)}, MemberTTL: 2 * time.Second})
		a := place(t, c, began)
		c.Join(carts("shop-2", began))
		c.CutMember("shop-1")
		cut := c.Now()
		<-a.Context().Done()
		if took := c.Now() - cut; took > 2*time.Second || !errors.Is(context.Cause(a.Context()), lookupclient.ErrLeaseLost) {
			t.Errorf("the activation stopped after %v with %v, want ErrLeaseLost within 2s", took, context.Cause(a.Context()))
		}
		time.Sleep(3 * time.Second)
		b := place(t, c, began)
		if b.Epoch <= a.Epoch {
			t.Errorf("epoch %d after %d, want a larger one", b.Epoch, a.Epoch)
		}
		lost := c.Member("shop-1").State().Lost
		c.HealMember("shop-1")
		time.Sleep(10 * time.Second)
		if s := c.Member("shop-1").State(); lost != 1 || s.Incarnation == 0 || s.Held != 0 {
			t.Errorf("%d lost leases, state %+v; want 1, and a new incarnation without activations", lost, s)
		}
	})
}

// A paused leader is replaced and resumes as a follower.
func TestCluster_PauseLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := make(chan *lookupclient.Activation, 10)
		c := lookuptest.Start(t, lookuptest.Config{Servers: 5, Members: []lookupclient.MemberConfig{carts("shop-1", began)}})
		leader := c.WaitLeader()
		c.Pause(leader)
		if next := c.WaitLeader(); next == leader {
			t.Errorf("the paused %s is still the leader", next)
		}
		place(t, c, began)
		c.Resume(leader)
		time.Sleep(5 * time.Second)
		if _, err := c.Client().Lookup(within(t), cart); err != nil {
			t.Error(err)
		}
	})
}

// A partition between two followers has no effect while both reach the leader. With all three links
// cut, there is no majority.
func TestCluster_CutAndHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lookuptest.Start(t, lookuptest.Config{})
		c.Cut("s1", "s2")
		c.Cut("s2", "s3")
		c.Cut("s1", "s3")
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		_, err := c.Client().Lookup(ctx, cart)
		if !errors.Is(err, lookupclient.ErrUnavailable) {
			t.Errorf("without a majority: %v, want ErrUnavailable", err)
		}
		c.Kill("s1") // faults persist across a server's restart
		c.Restart("s1")
		ctx, cancel = context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		if _, err := c.Client().Lookup(ctx, cart); !errors.Is(err, lookupclient.ErrUnavailable) {
			t.Errorf("without a majority, one restarted: %v, want ErrUnavailable", err)
		}
		c.Heal()
		if _, err := c.Client().Lookup(within(t), cart); !errors.Is(err, lookupclient.ErrNotPlaced) {
			t.Errorf("healed: %v, want ErrNotPlaced", err)
		}
	})
}

// An expired member stops its activation and rejoins as a new incarnation.
func TestCluster_ExpireMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := make(chan *lookupclient.Activation, 10)
		c := lookuptest.Start(t, lookuptest.Config{Servers: 1, Members: []lookupclient.MemberConfig{carts("shop-1", began)}})
		a := place(t, c, began)
		before := c.Member("shop-1").State().Incarnation
		c.ExpireMember("shop-1")
		if a.Check() == nil {
			t.Error("Check succeeded after the expiry, want an error")
		}
		time.Sleep(5 * time.Second)
		if after := c.Member("shop-1").State().Incarnation; after <= before {
			t.Errorf("incarnation %d after %d, want a larger one", after, before)
		}
		place(t, c, began)
	})
}

// Sessions use the cluster's clock: a partitioned client loses its lock before another client
// acquires it.
func TestCluster_PausedClientLosesLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lookuptest.Start(t, lookuptest.Config{})
		a, err := c.NewClient("a").OpenSession(within(t), lookupclient.SessionConfig{Holder: "a", TTL: 2 * time.Second, Now: c.Now})
		if err != nil {
			t.Fatal(err)
		}
		b, err := c.NewClient("b").OpenSession(within(t), lookupclient.SessionConfig{Holder: "b", Now: c.Now})
		if err != nil {
			t.Fatal(err)
		}
		first, err := a.Acquire(within(t), "nightly", lookupclient.LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		c.Pause("a")
		second, err := b.Acquire(within(t), "nightly", lookupclient.LockOptions{})
		if err != nil || first.Check() == nil || second.Token <= first.Token {
			t.Errorf("second Acquire: %v; first Check: %v; tokens %d, %d; want nil, an error and increasing tokens", err, first.Check(), first.Token, second.Token)
		}
		c.Resume("a")
		_ = a.Close(within(t))
		_ = b.Close(within(t))
	})
}

// Invalid configurations and calls fail with an explanation.
func TestOpen_Failures(t *testing.T) {
	for _, config := range []lookuptest.Config{
		{Servers: 8}, {Servers: -1}, {Servers: 1, MemberTTL: time.Millisecond}, {Servers: 1, Members: []lookupclient.MemberConfig{{Name: "a b"}}},
	} {
		if c, err := lookuptest.Open(config); err == nil || c != nil {
			t.Errorf("Open(%+v) = %v, want an error", config, err)
		}
	}
	c, err := lookuptest.Open(lookuptest.Config{Servers: 1})
	if err != nil {
		t.Fatal(err)
	}
	for name, f := range map[string]func(){
		"Kill": func() { c.Kill("s2") }, "Cut": func() { c.Cut("s1", "x") }, "Pause": func() { c.Pause("x") }, "HealMember": func() { c.HealMember("x") },
	} {
		func() {
			defer func() {
				if r, ok := recover().(error); !ok || !strings.Contains(r.Error(), "must be one of [s1]") {
					t.Errorf("%s: %v, want a panic that lists the servers", name, r)
				}
			}()
			f()
		}()
	}
	if err := errors.Join(c.Close(), c.Close()); err != nil {
		t.Error(err)
	}
}

// A timer may end a fault while the test waits in a call. The race detector checks the accesses.
func TestCluster_HealFromTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
		c.Pause("s1")
		begin := c.Now()
		time.AfterFunc(time.Second, c.Heal)
		time.AfterFunc(time.Second, func() { c.Resume("s1") })
		client := c.NewClient("late")
		c.WaitLeader()
		if _, err := client.Lookup(within(t), cart); !errors.Is(err, lookupclient.ErrNotPlaced) || c.Now()-begin < time.Second {
			t.Errorf("Lookup = %v after %v, want ErrNotPlaced after the pause", err, c.Now()-begin)
		}
	})
}
