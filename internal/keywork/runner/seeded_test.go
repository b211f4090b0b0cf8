package runner

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

var seededKeys = []string{"cart/1", "cart/2", "wallet/1"}

// A stored job runs until one result is committed together with its removal, unless it is canceled
// first. A stored message changes its receiver exactly once, in its sender's order. An
// operator's retries change nothing of that. A dropped job stores no result, and a dropped message is
// applied at most once.
func TestSeeded(t *testing.T) { runSeeded(t, (*world).step) }

func runSeeded(t *testing.T, step func(*world)) {
	seed := testseed.Get(t)
	var results, messages, drops int
	for round := range uint64(longtest.Rounds(1000, 40)) {
		runWorld(t, func(w *world) {
			w.random = rand.New(rand.NewPCG(seed, round))
			w.faultPercent.Store([]int64{2, 8, 15}[round%3])
			w.job, w.onResult, w.message, w.deliver = w.faultyJob, w.maybeSend, w.faultyMessage, w.faultyDeliver
			w.drops = map[string]dropOutcome{}
			go w.ringAlarms()
			for range 80 {
				step(w)
				time.Sleep(w.upTo(time.Second))
			}
			w.faultPercent.Store(0)
			w.awaitEmptyRows()
			for _, key := range seededKeys {
				w.checkJobs(key)
				w.checkMessages(key)
				results, messages = results+len(w.row(key).results), messages+len(w.row(key).received)
			}
			drops += len(w.drops)
			want(w, "the kinds that were taken to have separate tables", fmt.Sprint(w.separate), "[]")
		})
	}
	if t.Logf("%d results, %d messages and %d drops", results, messages, drops); results == 0 || messages == 0 || drops == 0 {
		t.Error("the rounds have checked nothing")
	}
}

func (w *world) anyKey() string { return seededKeys[w.intN(len(seededKeys))] }

// step begins a request, a move or a repair.
func (w *world) step() {
	key := w.anyKey()
	request := func(change func(*row)) {
		o := w.owner(key)
		go func() { _ = o.write(o.ctx, change) }() // the ledger shows whether it has landed
	}
	switch w.intN(13) {
	case 0:
		w.replace(key, 0)
	case 1:
		w.replace(key, w.upTo(30*time.Second))
	case 2, 3:
		request(func(r *row) { r.schedule("work", w.upTo(2*time.Second)) })
	case 4:
		request(func(r *row) {
			if i := slices.IndexFunc(r.entries(), func(e jobrow.Entry) bool { return !e.IsMessage() }); i >= 0 {
				r.cancel(r.entries()[i].Token)
			}
		})
	case 5, 6, 7:
		w.repair(key)
	default:
		request(func(r *row) {
			for range 1 + w.intN(3) {
				r.send(w.anyKey(), w.skew())
			}
		})
	}
}

// skew returns the error of a clock.
func (w *world) skew() time.Duration {
	if !w.fault() {
		return 0
	}
	return w.upTo(2*time.Minute) - time.Minute
}

func (w *world) maybeSend(r *row) {
	if w.intN(3) == 0 {
		r.send(w.anyKey(), w.skew())
	}
}

func (w *world) faultyJob(ctx context.Context, _ jobrow.Entry, _ int) error {
	ctxtime.Wait(ctx, w.upTo(2*time.Second))
	if w.fault() {
		return errHandler
	}
	return nil
}

func (w *world) faultyMessage(r *row, _ string, _ jobrow.Entry) error {
	if w.fault() {
		return errHandler
	}
	w.maybeSend(r)
	return nil
}

func (w *world) faultyDeliver(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	time.Sleep(w.upTo(50 * time.Millisecond))
	switch {
	case w.fault():
		return jobrow.Ack{}, errOutage
	case w.fault(): // it arrives long after its sender has given up
		time.AfterFunc(w.upTo(40*time.Second), func() { _, _ = w.arrive(w.Context(), d) })
		return jobrow.Ack{}, errOutage
	case w.fault(): // its sender freezes just before it sends
		time.Sleep(w.upTo(20 * time.Second))
		ctx = w.Context()
	}
	ack, err := w.arrive(ctx, d)
	if w.fault() {
		return jobrow.Ack{}, errOutage
	}
	return ack, err
}

func (w *world) awaitEmptyRows() {
	hasEntries := func(key string) bool { return len(w.row(key).entries()) > 0 }
	for begin := time.Now(); time.Since(begin) < 10*time.Minute; {
		if time.Sleep(time.Minute); !slices.ContainsFunc(seededKeys, hasEntries) { // late copies have arrived too
			return
		}
	}
	w.Error("entries are left, although nothing has failed for minutes")
}

func (w *world) checkJobs(key string) {
	r := w.row(key)
	got := slices.Concat(r.results, r.canceled)
	for _, token := range r.scheduled {
		switch outcome := w.dropOf(token); {
		case outcome == dropped && slices.Contains(r.results, token):
			w.Errorf("%s: the dropped job %s has stored a result", key, token)
		case outcome != notDropped && !slices.Contains(got, token):
			got = append(got, token)
		}
	}
	slices.Sort(got)
	if want := slices.Sorted(slices.Values(r.scheduled)); !slices.Equal(got, want) {
		w.Errorf("%s: got the results %q and the canceled jobs %q, want each of %q once", key, r.results, r.canceled, want)
	}
}

func (w *world) checkMessages(receiver string) {
	r := w.row(receiver)
	// The drop of a message whose delivery record cannot be ended leaves that delivery record.
	isDropped := func(token string) bool { return w.dropOf(token) != notDropped }
	// So does a database that loses the write which has ended one.
	if w.failovers.Load() == 0 {
		want(w, "the records of "+receiver, len(slices.DeleteFunc(slices.Clone(r.inbox().Records), isDropped)), 0)
	}
	for _, sender := range seededKeys {
		var sent, received []string
		for _, m := range w.row(sender).sent {
			if m.To == receiver {
				sent = append(sent, m.Token)
			}
		}
		for _, d := range r.received {
			if d.From == sender {
				received = append(received, d.Messages[0].Token)
			}
		}
		if distinct := slices.Compact(slices.Sorted(slices.Values(received))); len(distinct) != len(received) {
			w.Errorf("%s has applied a message from %s twice: %q", receiver, sender, received)
		}
		sent, received = slices.DeleteFunc(sent, isDropped), slices.DeleteFunc(received, isDropped)
		want(w, fmt.Sprintf("the messages from %s to %s", sender, receiver), fmt.Sprint(received), fmt.Sprint(sent))
	}
}
