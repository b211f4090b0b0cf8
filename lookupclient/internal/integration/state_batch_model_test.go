package integration_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// A sale has saleSeats seats. Requests hold one each, and an alarm frees them all.
const saleSeats = 6

type saleValue struct{ Held, Changes int }

type saleOp int

const (
	saleGet saleOp = iota
	saleHold
	saleExpire
)

func (op saleOp) apply(v *saleValue) error {
	switch op {
	case saleHold:
		if v.Held == saleSeats {
			return errSoldOut
		}
		*v = saleValue{v.Held + 1, v.Changes + 1}
	case saleExpire:
		*v = saleValue{0, v.Changes + 1}
	}
	return nil
}

type saleResult struct {
	value saleValue
	err   error
}

var saleModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{saleValue{}} },
	Step: func(before, input, output any) []any {
		after, got := before.(saleValue), output.(saleResult)
		err := input.(saleOp).apply(&after)
		switch {
		case errors.Is(got.err, lookupclient.ErrOutcomeUnknown):
			return []any{before, after}
		case got.err != nil && got.err != errSoldOut:
			return []any{before}
		case got.err == err && (err != nil || got.value == after):
			return []any{after}
		}
		return nil
	},
}

// sale is a State whose writes fail now and then, with the history of its calls.
type sale struct {
	lookupclient.State[saleValue]
	clock, sharedWrites atomic.Int64

	mu      sync.Mutex
	random  *rand.Rand
	history []porcupine.Operation
	stored  saleValue
}

func (s *sale) draw(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func newSale(random *rand.Rand) *sale {
	s, store := &sale{random: random}, fence.NewStore[saleValue](1)
	s.Claim = func(_ context.Context, id placement.Identity, epoch placement.Epoch) (saleValue, error) {
		return store.Claim(id.Key, epoch)
	}
	s.Write = func(_ context.Context, id placement.Identity, epoch placement.Epoch, v saleValue) error {
		time.Sleep(20 * time.Millisecond)
		fault := s.draw(20)
		switch fault {
		case 0, 1:
			return lookupclient.ErrNotWritten
		case 2:
			return errors.New("the request was lost")
		}
		if err := store.Write(id.Key, epoch, v); err != nil {
			return err
		}
		s.recordWrite(v)
		if fault == 3 {
			return errors.New("the response was lost")
		}
		return nil
	}
	return s
}

func (s *sale) recordWrite(v saleValue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v.Changes > s.stored.Changes+1 {
		s.sharedWrites.Add(1)
	}
	s.stored = v
}

// call runs and records an operation.
func (s *sale) call(ctx context.Context, a *lookupclient.Activation, op saleOp) error {
	change := func(v *saleValue) error {
		if err := op.apply(v); err != nil || op != saleHold {
			return err
		}
		return a.WakeBy(ctx, time.Now())
	}
	var got saleResult
	begin := s.clock.Add(1)
	switch {
	case op == saleGet:
		got.value, got.err = s.Get(a)
	case s.draw(6) == 0:
		got.value, got.err = s.Update(ctx, a, change)
	default:
		got.value, got.err = s.Batch(ctx, a, change)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history = append(s.history, porcupine.Operation{Input: op, Output: got, Call: begin, Return: s.clock.Add(1)})
	return got.err
}

// run sends concurrent requests and moves, and then waits for the last alarm.
func (s *sale) run(t *testing.T) {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1})
	kind := s.Kind(lookupclient.Kind{Alarm: func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
		return time.Time{}, s.call(ctx, a, saleExpire)
	}})
	members := []placement.MemberID{"a", "b"}
	for _, name := range members {
		cluster.Join(lookupclient.MemberConfig{Name: name, Kinds: map[string]lookupclient.Kind{"cart": kind}})
	}
	client := cluster.Client()
	request := func(ctx context.Context, p lookupclient.Placement) error {
		return cluster.Member(string(p.Member)).Do(ctx, p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
			return s.call(ctx, a, []saleOp{saleGet, saleHold, saleHold}[s.draw(3)])
		})
	}
	var callers sync.WaitGroup
	for range 6 {
		callers.Go(func() {
			for range 80 { // the history has the outcomes
				time.Sleep(time.Duration(s.draw(30)) * time.Millisecond)
				_ = client.Reach(t.Context(), cart(1), request)
				if s.draw(60) == 0 {
					_, _ = client.Move(t.Context(), lookupclient.MoveRequest{Identity: cart(1), To: members[s.draw(2)]})
				}
			}
		})
	}
	callers.Wait()
	time.Sleep(30 * time.Second)
}

func TestBatch_Linearizable(t *testing.T) {
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	for range longtest.Rounds(100, 3) {
		s := newSale(random)
		synctest.Test(t, s.run)
		if !porcupine.CheckOperations(saleModel.ToModel(), s.history) {
			t.Fatalf("the history is not linearizable: %+v", s.history)
		}
		if s.stored.Held != 0 || s.sharedWrites.Load() == 0 {
			t.Fatalf("got %d seats without an alarm and %d shared writes, want none and some", s.stored.Held, s.sharedWrites.Load())
		}
		end := s.clock.Load()
		staleRead := porcupine.Operation{Input: saleGet, Output: saleResult{}, Call: end + 1, Return: end + 2}
		if porcupine.CheckOperations(saleModel.ToModel(), append(slices.Clone(s.history), staleRead)) {
			t.Fatal("the model accepts a stale read")
		}
	}
}
