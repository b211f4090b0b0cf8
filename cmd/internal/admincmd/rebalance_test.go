package admincmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// fakeMoveServer is a server that performs and counts moves.
type fakeMoveServer struct {
	apiv1.UnimplementedPlacementsServer
	takes     time.Duration
	onRequest func() // called for each request, if not nil

	mu             sync.Mutex
	now, most, all int
	responses      map[string]func() (*apiv1.MoveResponse, error) // by key; all other moves succeed
}

func (m *fakeMoveServer) Move(_ context.Context, req *apiv1.MoveRequest) (*apiv1.MoveResponse, error) {
	m.mu.Lock()
	m.now++
	m.all++
	m.most = max(m.most, m.now)
	m.mu.Unlock()
	if m.onRequest != nil {
		m.onRequest()
	}
	time.Sleep(m.takes)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now--
	if f := m.responses[req.Key]; f != nil {
		return f()
	}
	return &apiv1.MoveResponse{Done: true, Placement: &apiv1.Placement{Kind: req.Kind, Key: req.Key, Phase: apiv1.Placement_SETTLED, Member: req.To, Epoch: req.Epoch + 1}}, nil
}

// runRebalance executes n moves against m, and returns standard error and the result.
func (m *fakeMoveServer) runRebalance(ctx context.Context, t *testing.T, r *rebalanceCmd, n int) (stderr string, err error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	apiv1.RegisterPlacementsServer(s, m)
	go func() { _ = s.Serve(l) }() // returns after Stop
	defer s.Stop()
	c, err := lookupclient.Open(lookupclient.Config{Servers: []string{l.Addr().String()}, Timeout: 500 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	var errs bytes.Buffer
	r.App = &cli.App{Out: io.Discard, Err: &errs, Printer: output.Printer{Format: output.Table, Out: io.Discard}}
	if r.wait == 0 {
		r.wait = time.Minute
	}
	moves := make([]plannedMove, n)
	for i := range moves {
		id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
		moves[i] = plannedMove{lookupclient.MoveRequest{Identity: id, To: "m2", Epoch: 5}, &apiv1.RebalanceMove{Kind: id.Kind, Key: id.Key, To: "m2"}}
	}
	r.result.Planned = uint64(n)
	err = r.execute(ctx, c, moves)
	return errs.String(), err
}

// The moves respect --at-once and --rate.
func TestRebalance_ConcurrencyAndRate(t *testing.T) {
	m := &fakeMoveServer{takes: 20 * time.Millisecond}
	r := &rebalanceCmd{parallel: 5}
	if stderr, err := m.runRebalance(t.Context(), t, r, 40); err != nil || r.result.Moved != 40 || m.most != 5 {
		t.Errorf("%d moved, %d concurrently, %v; want 40 and 5\n%s", r.result.Moved, m.most, err, stderr)
	}
	m, r = &fakeMoveServer{}, &rebalanceCmd{parallel: 5, rate: 100}
	begin := time.Now()
	stderr, err := m.runRebalance(t.Context(), t, r, 30)
	if took := time.Since(begin); err != nil || r.result.Moved != 30 || took < 290*time.Millisecond {
		t.Errorf("%d moved in %v, %v; want 30 at 100 per second\n%s", r.result.Moved, took, err, stderr)
	}
}

// Each outcome is reported and counted. Rejected and unfinished moves determine the exit status.
func TestRebalance_ReportsOutcomes(t *testing.T) {
	rejects := func(r apiv1.Reason) func() (*apiv1.MoveResponse, error) {
		return func() (*apiv1.MoveResponse, error) { return nil, apiv1.Status(r, "details", nil, 0).Err() }
	}
	m := &fakeMoveServer{responses: map[string]func() (*apiv1.MoveResponse, error){
		"0": rejects(apiv1.ReasonNotPlaced), "1": rejects(apiv1.ReasonEpochMismatch), "2": rejects(apiv1.ReasonNoEligibleMember),
		"3": func() (*apiv1.MoveResponse, error) {
			return &apiv1.MoveResponse{Done: true, Placement: &apiv1.Placement{Kind: "cart", Key: "3", Member: "m3", Epoch: 9}}, nil
		},
		"4": func() (*apiv1.MoveResponse, error) { return &apiv1.MoveResponse{WaitsFor: "m1 to stop it"}, nil },
	}}
	r := &rebalanceCmd{parallel: 3, wait: 2 * time.Second}
	stderr, err := m.runRebalance(t.Context(), t, r, 10)
	if _, ok := errors.AsType[*cli.ExitError](err); !ok {
		t.Errorf("got %v, want an ExitError", err)
	}
	if a := &r.result; a.Moved != 5 || a.Overtaken != 2 || a.Refused != 1 || a.Elsewhere != 1 || a.Unfinished != 1 || len(a.Failures) != 5 {
		t.Errorf("result = %v, want 5 moved, 2 overtaken, and one each rejected, elsewhere and unfinished", a)
	}
	for _, want := range []string{
		"cart/0 to m2: no longer needed: details", "cart/2 to m2: rejected: NO_ELIGIBLE_MEMBER  details",
		"cart/3 to m2: placed on m3, because the target has refused it",
		"cart/4 to m2: still in progress: move of cart/4 is still in progress, waiting for m1 to stop it",
		"moved 5 of 10 in ", "; 1 placed elsewhere; 2 no longer needed; 1 still in progress; 1 rejected\n",
	} {
		if !strings.Contains(stderr, want) {
			t.Errorf("want %q in the output:\n%s", want, stderr)
		}
	}
}

// No further move starts once the cluster is unavailable.
func TestRebalance_StopsWithoutLeader(t *testing.T) {
	none := func() (*apiv1.MoveResponse, error) {
		return nil, apiv1.Status(apiv1.ReasonNoLeader, "an election", nil, 0).Err()
	}
	m := &fakeMoveServer{responses: map[string]func() (*apiv1.MoveResponse, error){}}
	for i := 5; i < 1000; i++ {
		m.responses[fmt.Sprint(i)] = none
	}
	r := &rebalanceCmd{parallel: 2, wait: 2 * time.Second}
	stderr, err := m.runRebalance(t.Context(), t, r, 1000)
	if !errors.Is(err, lookupclient.ErrUnavailable) || r.result.Moved != 5 || r.result.Refused > 4 || !strings.Contains(stderr, " not started") {
		t.Errorf("got %v, %v; want 5 moved, the rest not started, and ErrUnavailable\n%s", &r.result, err, stderr)
	}
}

// After an interrupt, no further move starts and the moves in flight finish.
func TestRebalance_InterruptFinishesMoves(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m := &fakeMoveServer{takes: 300 * time.Millisecond, onRequest: cancel}
	r := &rebalanceCmd{parallel: 4}
	stderr, err := m.runRebalance(ctx, t, r, 100)
	if !errors.Is(err, context.Canceled) || r.result.Moved != uint64(m.all) || m.all == 0 || m.all > 8 || !strings.Contains(stderr, "run the command again to continue") {
		t.Errorf("%d moves started, result %v, %v; want 1 to 8, all finished, and Canceled\n%s", m.all, &r.result, err, stderr)
	}
}

// A planned move names the epoch that the plan saw, so it cannot affect a later placement. A move
// that was already in progress continues at any epoch.
func TestRebalance_PlanPinsEpochs(t *testing.T) {
	id, other := placement.Identity{Kind: "cart", Key: "1"}, placement.Identity{Kind: "cart", Key: "2"}
	r := &rebalanceCmd{App: &cli.App{}}
	moves := r.summarize(snapshot.Empty(), &fsm.Rebalanced{
		Begun: []snapshot.Move{{Identity: other, To: "m3"}},
		Moves: []fsm.RebalancedMove{{Identity: id, Epoch: 7, From: &placement.Member{ID: "m1"}, To: &placement.Member{ID: "m2"}}},
	})
	if len(moves) != 2 || r.result.Planned != 2 || r.result.Begun != 1 {
		t.Fatalf("got %d moves and %v, want 2 planned, of which 1 has begun", len(moves), &r.result)
	}
	if m := moves[0]; m.request.Identity != other || m.request.To != "m3" || m.request.Epoch != 0 || m.line.Reason != "begun" {
		t.Errorf("first move = %+v, want the one in progress, without an epoch", m)
	}
	if m := moves[1]; m.request.Identity != id || m.request.To != "m2" || m.request.Epoch != 7 || m.line.From != "m1" || m.line.Outcome != apiv1.RebalanceMove_PLANNED {
		t.Errorf("second move = %+v, want m1 to m2 at epoch 7", m)
	}
}
