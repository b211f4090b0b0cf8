package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

func TestJob_Backoff(t *testing.T) {
	for name, test := range map[string]struct {
		err   error
		limit time.Duration
	}{
		"handler": {errHandler, time.Hour},
		"outage":  {errOutage, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				var last time.Time
				delay, failures := time.Second, 0
				w.job = func(_ context.Context, _ jobrow.Entry, attempt int) error {
					w.mu.Lock()
					defer w.mu.Unlock()
					if !last.IsZero() {
						if got := time.Since(last); got < delay*3/4-time.Millisecond || got > delay {
							w.Errorf("got a delay of %v, want up to a quarter less than %v", got, delay)
						}
						delay = min(2*delay, test.limit)
					}
					last = time.Now()
					want(w, "attempt", attempt, failures+1)
					if errors.Is(test.err, errHandler) {
						failures++
					}
					return test.err
				}
				w.schedule(chat, "work", 0)
				pass(200 * test.limit)
				stored := w.firstEntry(chat)
				want(w, "stored attempts", stored.Tries, failures)
				want(w, "stored error", stored.Error, test.err.Error())
				want(w, "stored suspects", stored.Suspects, 0)
				if failures == 0 {
					want(w, "writes of a wait", w.amends.Load(), 1)
				}
			})
		})
	}
}

// The time counts across owners, and whatever an attempt takes.
func TestStuck_AfterTenMinutes(t *testing.T) {
	for name, begin := range map[string]func(*world){
		"job's handler": func(w *world) { w.job = failsWith(errHandler); w.schedule(chat, "work", 0) },
		"job's outage":  func(w *world) { w.job = failsWith(errOutage); w.schedule(chat, "work", 0) },
		"unknown name":  func(w *world) { w.schedule(chat, "unknown", 0) },
		"old job without failedAt": func(w *world) {
			w.job = failsWith(errHandler)
			old := jobrow.Entry{Token: "0-old", Name: "work", At: 1, Tries: 3, Error: errHandler.Error()}
			w.change(chat, func(r *row) { r.header = *r.header.With(old) })
		},
		"old message without failedAt": func(w *world) {
			w.deliver = func(context.Context, jobrow.Delivery) (jobrow.Ack, error) { return jobrow.Ack{}, errOutage }
			old := jobrow.Entry{Token: "0-old", Name: "add", To: wallet, At: 1, Stamp: 1, Error: errOutage.Error()}
			w.change(chat, func(r *row) { r.header = *r.header.With(old) })
		},
		"message's handler": func(w *world) {
			w.message = func(*row, string, jobrow.Entry) error { return errHandler }
			w.send(wallet, 1)
		},
		"silent receiver": func(w *world) { w.deliver = staysSilent; w.send(wallet, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				begin(w)
				go w.ringAlarms()
				for minute := 1; minute <= 11; minute++ {
					pass(time.Minute)
					if minute == 3 {
						want(w, "is stuck early", len(w.observed(Stuck)) > 0, false)
					}
					w.rollOut()
				}
				want(w, "is stuck", len(w.observed(Stuck)) > 0, true)
			})
		})
	}
}

func staysSilent(ctx context.Context, _ jobrow.Delivery) (jobrow.Ack, error) {
	<-ctx.Done()
	return jobrow.Ack{}, ctx.Err()
}

func TestJob_StoresShortError(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = failsWith(errors.New("x" + strings.Repeat("é", 1000)))
		w.schedule(chat, "work", 0)
		want(w, "stored error", w.firstEntry(chat).Error, "x"+strings.Repeat("é", 99))
	})
}

// The side effect must not repeat while no attempt can be stored.
func TestJob_WaitsForDatabase(t *testing.T) {
	runWorld(t, func(w *world) {
		var runs atomic.Int64
		w.job = func(context.Context, jobrow.Entry, int) error {
			w.isDown.Store(runs.Add(1) == 1)
			return nil
		}
		w.schedule(chat, "work", 0)
		pass(stuckWait - time.Minute)
		want(w, "is stuck early", len(w.observed(Stuck)) > 0, false)
		pass(time.Minute)
		want(w, "is stuck", len(w.observed(Stuck)) > 0, true)
		w.isDown.Store(false)
		pass(waitMax)
		want(w, "results", len(w.row(chat).results), 1)
		want(w, "runs", runs.Load(), 2)
		want(w, "writes that have preceded the second run", w.amends.Load(), 1)
	})
}

func TestJob_UnknownNameWaits(t *testing.T) {
	runWorld(t, func(w *world) {
		w.change(chat, func(r *row) {
			r.amend(jobrow.Amendment{Token: r.schedule("unknown", 0), Tries: 1, Error: "an error of its former handler"})
		})
		pass(5 * time.Second)
		want(w, "reports", len(w.observed(Waiting)), 3)
		pass(time.Hour)
		want(w, "stored attempts", w.firstEntry(chat).Tries, 1)
		want(w, "stored error", w.firstEntry(chat).Error, errUnknownName.Error())
		want(w, "writes", w.amends.Load(), 1)
	})
}

func TestMessage_StoresChangingReasonRarely(t *testing.T) {
	runWorld(t, func(w *world) {
		w.deliver = func(context.Context, jobrow.Delivery) (jobrow.Ack, error) {
			return jobrow.Ack{}, fmt.Errorf("failed at %v", time.Now())
		}
		w.send(wallet, 1)
		pass(9*reasonInterval + reasonInterval/2)
		want(w, "writes", w.amends.Load(), 10)
	})
}

// An old row can have a backoff of up to an hour for a message.
func TestMessage_EndsLongBackoff(t *testing.T) {
	for _, err := range []error{nil, errHandler, errOutage} {
		runWorld(t, func(w *world) {
			w.message = func(*row, string, jobrow.Entry) error { return err }
			w.change(chat, func(r *row) {
				r.send(wallet, 0)
				r.amend(jobrow.Amendment{Token: r.sent[0].Token, At: time.Now().Add(time.Hour).UnixMilli(), Tries: 13, Error: "a bug"})
			})
			want(w, "has arrived", len(w.row(wallet).received) == 1, err == nil)
			// The key may become idle, and its alarm then follows the stored time.
			want(w, "is stored as due soon", time.Until(time.UnixMilli(w.firstEntry(chat).At)) <= messageBackoffMax, true)
		})
	}
}

func TestMessage_BehindFailedOneIsNotDue(t *testing.T) {
	runWorld(t, func(w *world) {
		w.message = func(*row, string, jobrow.Entry) error { return errHandler }
		check := func(when string) {
			header := w.row(chat).header
			want(w, "the time for the alarm "+when, header.EarliestMs(), w.firstEntry(chat).At)
		}
		w.send(wallet, 2)
		check("after a failure")
		pass(32 * time.Second) // the sixth attempt has failed, and the seventh follows after 45 s at the earliest
		w.send(wallet, 1)
		check("after a further message")
		want(w, "attempts", w.firstEntry(chat).Tries, 6)
	})
}

func TestMessage_RaisesOldStampWhenSent(t *testing.T) {
	runWorld(t, func(w *world) {
		w.change(chat, func(r *row) { r.send(wallet, -48*time.Hour) })
		floor := time.Now().Add(-stampAgeMax).UnixMilli()
		pass(forgetDelay)
		want(w, "floor", w.row(wallet).inbox().Floor, floor)
	})
}
