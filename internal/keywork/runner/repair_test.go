package runner

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// retry retries the entries of cart/1 as an operator would, a moment after all that has happened so far.
func (w *world) retry(token string) Retried {
	w.Helper()
	pass(time.Millisecond)
	counts, err := w.owner("cart/1").queue.Retry(w.Context(), Selection{Token: token}, time.Now())
	if err != nil {
		w.Fatal(err)
	}
	synctest.Wait()
	return counts
}

func (w *world) drop(token string) error {
	defer synctest.Wait()
	return w.owner("cart/1").queue.Drop(w.Context(), token)
}

func TestRetry_StartsOnlyFailedJobs(t *testing.T) {
	runWorld(t, func(w *world) {
		var isFixed atomic.Bool
		w.job = func(context.Context, jobrow.Entry, int) error {
			if !isFixed.Load() {
				return errHandler
			}
			return nil
		}
		var payment, expiry string
		w.change("cart/1", func(r *row) {
			payment, expiry = r.schedule("work", 0), r.schedule("work", 24*time.Hour)
			r.schedule("unknown", 0)
		})
		pass(20 * time.Minute)
		isFixed.Store(true)
		want(w, "the counts", w.retry(""), Retried{Started: 1, Scheduled: 1, WithoutHandler: 1})
		want(w, "the counts for the expiry's token", w.retry(expiry), Retried{Scheduled: 1})
		if results := w.row("cart/1").results; len(results) != 1 || results[0] != payment {
			w.Errorf("got the results %q, want only that of %s", results, payment)
		}
	})
}

func TestRetry_RestartsHungJob(t *testing.T) {
	runWorld(t, func(w *world) {
		w.policy.Timeout = jobrow.NoTimeout
		var starts atomic.Int64
		w.job = func(ctx context.Context, e jobrow.Entry, attempt int) error {
			starts.Add(1)
			return takes(24*time.Hour)(ctx, e, attempt)
		}
		var token string
		w.change("cart/1", func(r *row) { token = r.schedule("work", 0) })
		want(w, "the counts for a running job", w.retry(""), Retried{Running: 1})
		want(w, "the counts for its token", w.retry(token), Retried{Started: 1, Aborted: 1})
		pass(stuckWait)
		want(w, "the counts for a job that hangs", w.retry(""), Retried{Started: 1, Aborted: 1})
		want(w, "the starts, without any delay", starts.Load(), 3)
		want(w, "the job's failures", w.row("cart/1").entries()[0].Tries, 0)

		counts, _ := w.owner("cart/1").queue.Retry(w.Context(), Selection{Token: token}, time.Now().Add(-time.Second))
		want(w, "the counts for a request that is older than the attempt", counts, Retried{Started: 1})
	})
}

func TestDrop_TellsWhetherTheResultCameFirst(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job, w.writeTime = takes(time.Second), 100*time.Millisecond
		var token string
		w.change("cart/1", func(r *row) { token = r.schedule("work", 0) })
		pass(950 * time.Millisecond) // the job ends during the drop's write
		want(w, "the error of the drop before the result", w.drop(token), nil)
		pass(time.Minute)
		want(w, "the results", len(w.row("cart/1").results), 0)

		w.change("cart/1", func(r *row) { token = r.schedule("work", 0) })
		pass(1050 * time.Millisecond) // the result is being written
		want(w, "the error of the drop behind the result", w.drop(token), ErrNoSuchEntry)
		want(w, "the results", len(w.row("cart/1").results), 1)
	})
}

func TestDrop_FreesTheMessagesBehind(t *testing.T) {
	runWorld(t, func(w *world) {
		w.message = func(_ *row, _ string, e jobrow.Entry) error {
			if e.Token == w.row("cart/1").sent[0].Token {
				return errHandler
			}
			return nil
		}
		w.change("cart/1", func(r *row) { r.send("wallet/1", 0); r.send("wallet/1", 0) })
		pass(5 * time.Minute)
		want(w, "the error of the drop", w.drop(w.row("cart/1").sent[0].Token), nil)
		pass(2 * time.Second) // the drop has raised the floor, so the second message may need a new stamp
		want(w, "the received messages", len(w.row("wallet/1").received), 1)
		pass(time.Minute)
		want(w, "the sender's entries", len(w.row("cart/1").entries()), 0)
	})
}

func TestDrop_EndsRecordOfArrivedMessage(t *testing.T) {
	runWorld(t, func(w *world) {
		w.deliver = func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
			if ack, err := w.arrive(ctx, d); d.IsForget {
				return ack, err
			}
			return jobrow.Ack{}, errOutage
		}
		w.change("cart/1", func(r *row) { r.send("wallet/1", 0) })
		want(w, "the error of the drop", w.drop(w.row("cart/1").sent[0].Token), nil)
		pass(time.Minute)
		want(w, "the received messages", len(w.row("wallet/1").received), 1)
		want(w, "the records", len(w.row("wallet/1").inbox().Records), 0)
	})
}

func TestDrop_TwiceIfThereIsNoReceiver(t *testing.T) {
	runWorld(t, func(w *world) {
		w.deliver = func(context.Context, jobrow.Delivery) (jobrow.Ack, error) {
			return jobrow.Ack{}, errors.New("no member hosts kind walet")
		}
		w.change("cart/1", func(r *row) { r.send("walet/1", 0) })
		for range 2 {
			want(w, "the error of the drop", w.drop(w.row("cart/1").sent[0].Token), nil)
			pass(time.Minute)
		}
		want(w, "the sender's entries", len(w.row("cart/1").entries()), 0)
	})
}
