package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// fleet is a cluster with real members that host the kind cart.
type fleet struct {
	t           *testing.T
	client      *lookupclient.Client
	members     map[string]*lookupclient.Member
	activations atomic.Int64
	log         *os.File // the client's
}

func newFleet(t *testing.T, c *raftnodetest.Cluster) *fleet {
	c.Leader(nil)
	log := nodetest.Must(os.Create(filepath.Join(t.TempDir(), "log")))
	config := lookupclient.Config{Dial: c.Network.Host("fleet").Dial, Logger: slog.New(slog.NewTextHandler(log, nil))}
	for _, s := range c.Servers {
		config.Servers = append(config.Servers, s.Name+":7420")
	}
	return &fleet{t: t, log: log, client: nodetest.Must(lookupclient.Open(config)), members: map[string]*lookupclient.Member{}}
}

func (f *fleet) close() {
	for _, m := range f.members {
		m.Close()
	}
	_, _ = f.client.Close(), f.log.Close()
}

func (f *fleet) join(name string, load func() float64) {
	f.members[name] = nodetest.Must(f.client.Join(f.t.Context(), lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ":1", Now: nodetest.MemberNow, Load: load,
		Kinds: map[string]lookupclient.Kind{"cart": {Activate: func(context.Context, *lookupclient.Activation) error {
			f.activations.Add(1)
			time.Sleep(20 * time.Millisecond)
			return nil
		}}},
	}))
}

// place requests the first n carts.
func (f *fleet) place(n int) {
	for from := 0; from < n; from += 500 {
		req := &apiv1.BatchPlaceRequest{}
		for i := from; i < min(n, from+500); i++ {
			req.Identities = append(req.Identities, &apiv1.Identity{Kind: "cart", Key: fmt.Sprint(i)})
		}
		for _, r := range nodetest.Must(apiv1.NewPlacementsClient(f.client.Conn()).BatchPlace(f.t.Context(), req)).Results {
			if r.Error != nil {
				f.t.Fatal(r.Error)
			}
		}
	}
}

func (f *fleet) switchTo(on bool) error {
	_, err := apiv1.NewKindsClient(f.client.Conn()).SetKind(f.t.Context(), &apiv1.SetKindRequest{Name: "cart", Rebalance: &on})
	return err
}

func (f *fleet) set(req *apiv1.SetRebalancerRequest) error {
	_, err := apiv1.NewRebalancerClient(f.client.Conn()).SetRebalancer(f.t.Context(), req)
	return err
}

func (f *fleet) status() *apiv1.GetRebalancerResponse {
	return nodetest.Must(apiv1.NewRebalancerClient(f.client.Conn()).GetRebalancer(f.t.Context(), &apiv1.GetRebalancerRequest{}))
}

// running returns how many activations each member runs, and their sum.
func (f *fleet) running(names ...string) (counts []int, sum int) {
	for _, name := range names {
		n := f.members[name].State().Held
		counts, sum = append(counts, n), sum+n
	}
	return counts, sum
}

// With the default settings, nothing moves during a rolling update. A minute after it, all
// identities run and every member is within 10% of even, by at most 1.2 times the fewest moves that
// achieve that.
func TestRebalancer_RollingUpdate(t *testing.T) {
	total := 10_000
	if !longtest.Full() {
		total = 1000
	}
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		f, names := newFleet(t, c), []string{"a", "b", "c"}
		defer f.close()
		for _, name := range names {
			f.join(name, nil)
		}
		f.place(total)
		if err := f.switchTo(true); err != nil {
			t.Fatal(err)
		}
		for i, name := range names {
			if i > 0 {
				time.Sleep(10 * time.Second) // until the previous one counts as ready
			}
			if err := f.members[name].Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			f.place(total) // callers keep using them
			time.Sleep(3 * time.Second)
			f.join(name, nil)
		}
		if n := f.status().Started; n != 0 {
			t.Errorf("%d moves during the update, want 0", n)
		}
		before, _ := f.running(names...)
		low, high := int(math.Ceil(0.9*float64(total)/3)), int(1.1*float64(total)/3)
		lacking, surplus := 0, 0
		for _, n := range before {
			lacking, surplus = lacking+max(0, low-n), surplus+max(0, n-high)
		}
		fewest, activations := max(lacking, surplus), f.activations.Load()
		time.Sleep(time.Minute)
		after, sum := f.running(names...)
		moves := int(f.activations.Load() - activations)
		t.Logf("from %v to %v in %d moves; the fewest are %d", before, after, moves, fewest)
		if sum != total || slices.Min(after) < low || slices.Max(after) > high || 10*moves > 12*fewest {
			t.Errorf("want %d in total, %d to %d each, and at most 1.2 times the fewest moves", total, low, high)
		}
		if s := f.status(); s.Kinds[0].State != apiv1.KindBalance_EVEN || int(s.Arrived) != moves || s.Failed != 0 {
			t.Errorf("status %v, want EVEN, %d arrived moves and no failures", s, moves)
		}
	})
}

// The settings, a pause and the moves in progress outlast the leader.
func TestRebalancer_LeaderChange(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		f := newFleet(t, c)
		defer f.close()
		f.join("a", nil)
		f.place(200)
		f.join("b", nil)
		if err := f.set(&apiv1.SetRebalancerRequest{Rate: proto.Uint32(30), HoldBack: durationpb.New(time.Second)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if s := f.status(); s.Started != 0 || len(s.Kinds) != 0 {
			t.Fatalf("got %v, want the rebalancer off by default", s)
		}
		if err := f.switchTo(true); err != nil {
			t.Fatal(err)
		}
		old := c.Leader(nil)
		nodetest.Must(old.Node.Group().Await(t.Context(), func(v *snapshot.View) bool { return v.MoveCount() > 0 }))
		if err := f.set(&apiv1.SetRebalancerRequest{Paused: proto.Bool(true)}); err != nil {
			t.Fatal(err)
		}
		old.Kill()
		time.Sleep(10 * time.Second)
		counts, sum := f.running("a", "b")
		if s := f.status(); sum != 200 || counts[1] == 0 || s.Started != 0 || s.Arrived == 0 || !s.Settings.Paused || s.Settings.Rate != 30 {
			t.Fatalf("the members run %v; status %v, want 200 activations on both, earlier moves finished, and the pause and rate kept", counts, s)
		}
		if err := f.set(&apiv1.SetRebalancerRequest{Paused: proto.Bool(false)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if counts, sum := f.running("a", "b"); sum != 200 || counts[1] < 95 {
			t.Errorf("the members run %v, want 200 in total, and at least 95 on b", counts)
		}
		found := false
		for _, family := range nodetest.Must(c.Leader(old).Node.Metrics().Gather()) {
			if family.GetName() == "berth_rebalancer_moves_total" {
				found = family.Metric[0].Counter.GetValue() == float64(f.status().Arrived)
			}
		}
		if !found {
			t.Error("the metrics do not count the moves that arrived")
		}
	})
}

// Figures reach the leader. A Load that fails or hangs costs its member nothing.
func TestRebalancer_Load(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		f, hung := newFleet(t, c), make(chan struct{})
		defer f.close()
		defer close(hung)
		f.join("busy", func() float64 { return 1000 })
		f.join("calm", func() float64 { return 1 })
		f.join("hung", func() float64 { <-hung; return 0 })
		f.join("nan", math.NaN)
		f.join("panics", func() float64 { panic("no figure") })
		f.place(450)
		if err := f.switchTo(true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if log := string(nodetest.Must(os.ReadFile(f.log.Name()))); !strings.Contains(log, "load figure is ignored") {
			t.Errorf("no warning in %q", log)
		}
		for _, m := range f.status().Kinds[0].Members {
			share := uint32(100)
			if m.Name == "busy" {
				share = 50
			}
			s := f.members[m.Name].State()
			if m.Share != share || s.Lost != 0 || s.Held < int(share)*9/10 || m.GetLoad() != map[string]float64{"busy": 1000, "calm": 1}[m.Name] {
				t.Errorf("got %v with state %+v, want share %d, its reported load and no lost lease", m, s, share)
			}
		}
	})
}

func TestRebalancer_Refusals(t *testing.T) {
	level := map[string]uint32{"s3": fsm.CallerLevel}
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Seams.FeatureLevel = level[c.Name] }, func(t *testing.T, c *raftnodetest.Cluster) {
		f := newFleet(t, c)
		defer f.close()
		want := func(err error, reason apiv1.Reason, text string) {
			t.Helper()
			if e, ok := errors.AsType[*lookupclient.Error](err); !ok || e.Reason != reason || !strings.Contains(e.Message, text) {
				t.Errorf("%v, want %s with %q", err, reason, text)
			}
		}
		time.Sleep(2 * time.Second)
		want(f.switchTo(true), apiv1.ReasonUnsupportedVersion, "finish upgrading")
		want(f.set(&apiv1.SetRebalancerRequest{Paused: proto.Bool(true)}), apiv1.ReasonUnsupportedVersion, "finish upgrading")
		clear(level)
		c.Servers[2].Stop()
		c.Servers[2].Start()
		time.Sleep(5 * time.Second)
		for text, req := range map[string]*apiv1.SetRebalancerRequest{
			"no setting": {}, "rate 0": {Rate: proto.Uint32(0)}, "rate 10001": {Rate: proto.Uint32(10_001)},
			"at once 0": {AtOnce: proto.Uint32(0)}, "at once 4294967295": {AtOnce: proto.Uint32(math.MaxUint32)}, "within 101": {Within: proto.Uint32(101)},
			"hold back -1s": {HoldBack: durationpb.New(-time.Second)}, "hold back 99ms": {HoldBack: durationpb.New(99 * time.Millisecond)},
			"to 24h": {HoldBack: &durationpb.Duration{Seconds: math.MaxInt64}},
		} {
			want(f.set(req), apiv1.ReasonInvalidArgument, text)
		}
		if err := f.switchTo(false); err != nil || len(f.status().Kinds) != 0 || c.Save().Cluster.FeatureLevel != fsm.CallerLevel {
			t.Errorf("switching off: got %v and level %d, want success at the same level", err, c.Save().Cluster.FeatureLevel)
		}
		for _, on := range []bool{true, false} {
			if err := f.switchTo(on); err != nil || (len(f.status().Kinds) == 1) != on {
				t.Errorf("switch to %v: got %v; %v, want the kind listed only if it is on", on, err, f.status())
			}
		}
	})
}
