package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/lookupclient/internal/reports"
	"github.com/berth/berth/placement"
)

// tableModel connects a member's activation table to a model of the cluster, without a network. The test decides
// when each message is delivered, applied and answered, in any order that real servers and
// connections allow. There is one identity.
type tableModel struct {
	t     *testing.T
	rng   *rand.Rand
	table *joinedTable
	log   []string

	stream int // counts the streams

	// The cluster. This member is incarnation 1; incarnation 2 follows orders immediately.
	entry     placement.Entry
	former    placement.Entry // before the last change
	index     uint64
	onPlace   bool
	orders    []modelOrder // delivered in order
	requests  []modelRequest
	responses []modelResponse

	// The member's application.
	activating chan chan error // supplies the results of Kind.Activate
	running    map[placement.Epoch]chan error
	found      []modelLookup // found by a request, but not yet posted to the loop
	waits      []chan activationResult
}

type modelLookup struct {
	Placement
	proof *leaderLookup
}

type modelOrder struct {
	stop  bool
	epoch placement.Epoch
}

type modelRequest struct {
	kind          reports.Kind
	held          *apiv1.Held
	stream        int // the stream that gets the response
	nonceSuffices bool
}

type modelResponse struct {
	*apiv1.HeldOutcome
	onlyNonce bool
}

var hosted = placement.Identity{Kind: "cart", Key: "1"}

func newTableModel(t *testing.T, seed uint64) *tableModel {
	h := &tableModel{t: t, rng: rand.New(rand.NewPCG(seed, 1)), running: map[placement.Epoch]chan error{}}
	h.onPlace = h.rng.IntN(2) == 0
	kind := Kind{Run: func(a *Activation) {
		end := make(chan error)
		h.running[a.Epoch] = end
		if err := <-end; err != nil {
			a.Fail(err)
		}
	}}
	if h.rng.IntN(2) == 0 {
		h.activating = make(chan chan error, 10)
		kind.Activate = func(context.Context, *Activation) error {
			c := make(chan error)
			h.activating <- c
			return <-c
		}
	}
	h.table = newJoinedTable(t, kind)
	h.connect()
	return h
}

// joinedTable is the table of a member that has joined. The test takes the place of its loop.
type joinedTable struct {
	*activationTable
	events chan func()
	cancel context.CancelCauseFunc // closes the member
}

func newJoinedTable(t testing.TB, kind Kind) *joinedTable {
	epoch := time.Now()
	ctx, cancel := context.WithCancelCause(t.Context())
	j := &joinedTable{events: make(chan func(), 100), cancel: cancel}
	now := func() time.Duration { return time.Since(epoch) + time.Hour }
	config := &MemberConfig{Name: "m", Kinds: map[string]Kind{"cart": kind}, Now: now}
	config.applyDefaultLimits()
	client := &memberClient{memberCalls: loggingClient{}, warnings: newWarnings(slog.New(slog.DiscardHandler))}
	var err error
	if j.activationTable, err = newActivationTable(ctx, j, config, client, &sync.WaitGroup{}); err != nil {
		t.Fatal(err)
	}
	j.incarnation = leaseclock.New(ctx, 1, now, now(), 1000*time.Hour)
	return j
}

func (j *joinedTable) State() MemberState    { return MemberState{} }
func (*joinedTable) workHost() *keywork.Host { return nil } // its kinds have no jobs

func (j *joinedTable) post(f func())          { j.events <- f }
func (j *joinedTable) send(*apiv1.FromMember) {}

// loggingClient has a logger, and panics in any call to the cluster.
type loggingClient struct{ memberCalls }

func (loggingClient) loggerOrDefault() *slog.Logger { return slog.Default() }

func (h *tableModel) logf(format string, args ...any) {
	h.log = append(h.log, fmt.Sprintf(format, args...))
}

// connect gives the member a new stream. Messages in flight are lost, except those that a server
// has already received.
func (h *tableModel) connect() {
	h.turn()
	h.orders, h.responses = nil, nil
	h.stream++
	h.table.reports.Requeue()
	open := []placement.Entry{h.entry}
	if h.rng.IntN(4) == 0 {
		open = []placement.Entry{h.former, h.entry} // the leader sees the last change only now
	}
	for _, e := range open {
		if e.Owner == 1 && (e.Phase == placement.Pending || e.Draining) {
			h.orders = append(h.orders, modelOrder{e.Draining, e.Epoch})
		}
	}
	h.turn()
}

// turn finishes one iteration of the loop: it runs all posted events, and collects the outgoing
// messages.
func (h *tableModel) turn() {
	for {
		synctest.Wait()
		select {
		case f := <-h.table.events:
			f()
			continue
		default:
		}
		break
	}
	h.table.reports.Flush(func(m *apiv1.FromMember) {
		add := func(kind reports.Kind, list ...*apiv1.Held) {
			for _, x := range list {
				h.requests = append(h.requests, modelRequest{kind, x, h.stream, m.GetConfirm().GetNoncesSuffice()})
			}
		}
		add(reports.Ready, m.GetConfirm().GetHeld()...)
		add(reports.Released, m.GetReleased().GetHeld()...)
		for _, f := range m.GetReleased().GetCrashed() {
			add(reports.Crashed, f.Held)
		}
		for _, f := range m.GetFailed().GetFailures() {
			add(reports.Failed, f.Held)
		}
	}, h.table.host.now)
}

// change applies the next log entry, and issues the resulting orders.
func (h *tableModel) change(what string, step func(placement.Entry) (placement.Entry, placement.Verdict)) placement.Verdict {
	h.index++
	next, verdict := step(h.entry)
	h.logf("%s: %v, %v %d of %d", what, verdict, next.Phase, next.Epoch, next.Owner)
	if verdict != placement.Done {
		return verdict
	}
	before := h.entry
	h.former, h.entry = before, next
	if before.Phase == placement.Pending && before.Owner == 1 && next.Epoch != before.Epoch {
		h.orders = append(h.orders, modelOrder{true, before.Epoch})
	}
	if next.Owner == 1 && (next.Phase == placement.Pending || next.Draining) {
		h.orders = append(h.orders, modelOrder{next.Draining, next.Epoch})
	}
	switch {
	case next.Owner == 2 && next.Draining:
		h.entry, _ = next.Release(2, next.Epoch, h.index)
	case next.Owner == 2:
		h.entry.Phase = placement.Settled
	}
	return verdict
}

func (h *tableModel) choose() placement.Choice {
	if h.rng.IntN(4) == 0 {
		return placement.Choice{Owner: 2}
	}
	return placement.Choice{Owner: 1}
}

func (h *tableModel) place() {
	h.change("place", func(e placement.Entry) (placement.Entry, placement.Verdict) {
		return e.Place(placement.Epoch(h.index), h.onPlace, h.choose)
	})
}

// apply applies a report as the API does, and optionally responds.
func (h *tableModel) apply(r modelRequest, respond bool) {
	epoch := placement.Epoch(r.held.Epoch)
	verdict := h.change(fmt.Sprintf("report %d of %d, nonce %d", r.kind, epoch, r.held.Nonce), func(e placement.Entry) (placement.Entry, placement.Verdict) {
		switch {
		case r.kind == reports.Ready:
			return e.Confirm(1, epoch)
		case r.kind == reports.Failed && e.Phase == placement.Pending && e.Owner == 1 && e.Epoch == epoch:
			return e.Fail(epoch, placement.Epoch(h.index), 3, false, func(uint8) placement.Choice { return h.choose() })
		}
		return e.Release(1, epoch, h.index)
	})
	if respond && r.stream == h.stream {
		o := &apiv1.HeldOutcome{Held: r.held, Ok: verdict.OK()}
		if verdict == placement.NotPlaced {
			o.Reason = string(apiv1.ReasonNotPlaced)
		}
		h.responses = append(h.responses, modelResponse{o, o.Ok && r.nonceSuffices && h.rng.IntN(4) > 0}) // an old leader ignores the flag
	}
}

// take removes the first item from list, or a random one if first is false.
func take[T any](h *tableModel, list *[]T, first bool) (x T) {
	i := 0
	if !first {
		i = h.rng.IntN(len(*list))
	}
	x = (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return x
}

// deliver delivers one message in flight, and reports whether there was one.
func (h *tableModel) deliver(inOrder bool) bool {
	var choices []func()
	if len(h.orders) > 0 {
		choices = append(choices, func() {
			o := take(h, &h.orders, true)
			h.logf("order %+v", o)
			x := &apiv1.Held{Kind: hosted.Kind, Key: hosted.Key, Epoch: uint64(o.epoch)}
			if o.stop {
				h.table.handleStop(x)
			} else {
				h.table.activate(x)
			}
		})
	}
	if len(h.requests) > 0 {
		choices = append(choices, func() { h.apply(take(h, &h.requests, inOrder), inOrder || h.rng.IntN(4) > 0) })
	}
	if len(h.responses) > 0 {
		choices = append(choices, func() {
			o := take(h, &h.responses, inOrder)
			h.logf("response %t for %d, nonce %d", o.Ok, o.Held.Epoch, o.Held.Nonce)
			if o.onlyNonce {
				h.table.handleAccepted(o.Held.Nonce)
			} else {
				h.table.handleOutcome(o.HeldOutcome)
			}
		})
	}
	if len(h.found) > 0 {
		choices = append(choices, func() {
			p, w := take(h, &h.found, inOrder), make(chan activationResult, 1)
			h.logf("request for epoch %d", p.Epoch)
			h.waits = append(h.waits, w)
			h.table.activateOnDemand(p.Placement, waiter{w, p.Epoch}, p.proof)
			if len(w) == 0 && h.table.reports.Ends(reports.Key{Identity: hosted, Epoch: p.Epoch}) {
				h.t.Fatalf("a request waits for the outcome of a release:\n%s", strings.Join(h.log, "\n"))
			}
		})
	}
	if len(h.activating) > 0 {
		choices = append(choices, func() {
			var err error
			if !inOrder && h.rng.IntN(4) == 0 {
				err = errors.New("no disk")
			}
			h.logf("Activate returns %v", err)
			(<-h.activating) <- err
		})
	}
	if len(choices) == 0 {
		return false
	}
	choices[h.rng.IntN(len(choices))]()
	return true
}

// step performs one random action.
func (h *tableModel) step() {
	switch x := h.rng.IntN(20); {
	case x < 10:
		h.deliver(false)
	case x < 12:
		h.place()
	case x < 13:
		h.change("remove", func(e placement.Entry) (placement.Entry, placement.Verdict) { return e.Evict(0) })
	case x < 14:
		if h.entry.Phase == placement.Tombstone { // all servers have seen the removal
			h.entry = placement.Entry{}
		}
	case x < 15:
		if e := h.entry; e.Phase == placement.Settled && e.Owner == 1 && len(h.found) < 3 {
			found := modelLookup{Placement: Placement{Identity: hosted, Phase: e.Phase, Epoch: e.Epoch, Member: "m"}}
			if !e.Draining && h.rng.IntN(2) == 0 {
				found.proof = &leaderLookup{1, h.table.endedEpochs.Load()}
			}
			h.found = append(h.found, found)
		}
	case x < 16:
		h.logf("resend interval passes")
		time.Sleep(leaderdial.ResendInterval)
		h.table.reports.RequeueIfSentBy(h.table.host.now() - leaderdial.ResendInterval)
	case x < 17:
		h.logf("new stream")
		h.connect()
	case x < 18:
		h.endRuns(false)
	case x < 19 && h.entry.Phase == placement.Pending:
		h.change("confirmation timeout", func(e placement.Entry) (placement.Entry, placement.Verdict) {
			return e.Fail(e.Epoch, placement.Epoch(h.index), 3, false, func(uint8) placement.Choice { return h.choose() })
		})
	}
	h.turn()
}

// close makes all running callbacks return.
func (h *tableModel) close() {
	h.table.cancel(ErrClosed)
	synctest.Wait()
	for len(h.activating) > 0 {
		(<-h.activating) <- nil
	}
	for _, end := range h.running {
		end <- nil
	}
	h.table.host.tasks.Wait()
}

// endRuns makes Kind.Run return. If asked is true, it does so only for activations that were asked
// to stop.
func (h *tableModel) endRuns(asked bool) {
	for epoch, end := range h.running {
		a := h.table.activations[hosted]
		if asked && (a == nil || a.Epoch != epoch || a.scope.Cause() == nil) {
			continue
		}
		h.logf("Run of %d returns", epoch)
		delete(h.running, epoch)
		end <- nil
	}
}

// check verifies that the member owns everything that it runs.
func (h *tableModel) check() {
	for epoch := range h.running {
		if e := h.entry; e.Phase != placement.Settled || e.Owner != 1 || e.Epoch != epoch {
			h.t.Fatalf("the member acts under epoch %d, and the cluster has %+v:\n%s", epoch, e, strings.Join(h.log, "\n"))
		}
	}
}

// settle delivers all messages, and then verifies that the member and the cluster agree.
func (h *tableModel) settle() {
	h.logf("no faults from now on")
	h.connect()
	for n := 0; ; n++ {
		if n == 10_000 {
			h.t.Fatalf("messages are still in flight after 10,000 steps:\n%s", strings.Join(h.log, "\n"))
		}
		h.turn()
		h.endRuns(true)
		h.turn()
		h.check()
		if h.deliver(true) {
			continue
		}
		if h.entry.Phase == placement.Tombstone {
			h.entry = placement.Entry{}
		}
		if h.table.reports.Len() == 0 && len(h.requests)+len(h.orders)+len(h.responses) == 0 {
			break
		}
		time.Sleep(leaderdial.ResendInterval)
		h.table.reports.Requeue()
	}
	a, e := h.table.activations[hosted], h.entry
	acts := a != nil && a.state() == stateActive && a.scope.Cause() == nil
	switch {
	case e.Phase == placement.Pending, e.Draining:
		h.t.Fatalf("got %+v, want an entry that is neither pending nor draining:\n%s", e, strings.Join(h.log, "\n"))
	case e.Owner == 1 && !acts && !h.onPlace, acts && (e.Owner != 1 || e.Epoch != a.Epoch), a != nil && !acts:
		h.t.Fatalf("the cluster has %+v, the member %+v:\n%s", e, a, strings.Join(h.log, "\n"))
	}
	for _, w := range h.waits {
		if len(w) == 0 {
			h.t.Fatalf("a caller of Activate was never notified:\n%s", strings.Join(h.log, "\n"))
		}
	}
}

// Orders, confirmations, releases, failures, their responses and Activate calls interleave
// randomly, over streams that break. The member runs only what it owns under that exact epoch, and
// in the end agrees with the cluster.
func TestActivationTable_RandomOrder(t *testing.T) {
	for seed := range uint64(longtest.Rounds(20_000, 1000)) {
		synctest.Test(t, func(t *testing.T) {
			h := newTableModel(t, seed)
			defer h.close()
			h.logf("seed %d", seed)
			for range 60 {
				h.step()
				h.check()
			}
			h.settle()
		})
	}
}

// BenchmarkActivate measures one activation on a member, from its order to its outcome, without a network.
func BenchmarkActivate(b *testing.B) {
	for name, kind := range map[string]Kind{"none": {}, "empty": {Activate: func(context.Context, *Activation) error { return nil }}} {
		b.Run(name, func(b *testing.B) {
			orders := make([]*apiv1.Held, 300)
			for i := range orders {
				orders[i] = &apiv1.Held{Kind: "cart", Key: fmt.Sprint(i), Epoch: 1}
			}
			b.ReportAllocs()
			for b.Loop() {
				table := newJoinedTable(b, kind)
				for _, h := range orders {
					table.activate(h)
				}
				for table.reports.Len() < len(orders) {
					(<-table.events)()
				}
				table.reports.Flush(func(m *apiv1.FromMember) {
					for _, h := range m.GetConfirm().Held {
						table.handleAccepted(h.Nonce)
					}
				}, table.host.now)
				table.incarnation.End(ErrClosed)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(orders)), "ns/activation")
		})
	}
}
