package runner

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// send stores some messages from chat.
func (w *world) send(to string, count int) {
	w.Helper()
	w.change(chat, func(r *row) {
		for range count {
			r.send(to, 0)
		}
	})
}

// countDeliveries passes each delivery to deliver.
func (w *world) countDeliveries(deliver func(context.Context, jobrow.Delivery) (jobrow.Ack, error)) *atomic.Int64 {
	count := new(atomic.Int64)
	w.deliver = func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
		if count.Add(1) > 100 { // or time would never pass
			<-ctx.Done()
			return jobrow.Ack{}, ctx.Err()
		}
		return deliver(ctx, d)
	}
	return count
}

func TestMessage_LeavesOnlyFloor(t *testing.T) {
	runWorld(t, func(w *world) {
		deliveries, stamp := w.countDeliveries(w.arrive), time.Now().UnixMilli()
		w.send(wallet, deliveryMax+1)
		want(w, "deliveries", deliveries.Load(), 2)
		want(w, "observed", len(w.observed(Done)), deliveryMax+1)
		pass(forgetDelay - time.Millisecond)
		want(w, "records", len(w.row(wallet).inbox().Records), deliveryMax+1)
		w.send(wallet, 1)
		pass(time.Millisecond)
		want(w, "records after the first are due", len(w.row(wallet).inbox().Records), 1)
		want(w, "floor", w.row(wallet).inbox().Floor, stamp)
		pass(forgetDelay)
		sender := w.row(chat).header
		want(w, "the sender's header is empty", sender.Encode() == "", true)
		w.checkOrder(wallet)
	})
}

func (w *world) checkOrder(receiver string) {
	w.Helper()
	sent := slices.DeleteFunc(slices.Clone(w.row(chat).sent), func(e jobrow.Entry) bool { return e.To != receiver })
	isSame := func(e jobrow.Entry, d jobrow.Delivery) bool { return e.Token == d.Messages[0].Token }
	want(w, "has each message once, in order", slices.EqualFunc(sent, w.row(receiver).received, isSame), true)
}

func TestMessage_FailureHoldsUpOnlyItsRoute(t *testing.T) {
	runWorld(t, func(w *world) {
		var isFixed atomic.Bool
		w.message = func(r *row, _ string, e jobrow.Entry) error {
			if e.To == wallet && len(r.received) == 1 && !isFixed.Load() {
				return errHandler
			}
			return nil
		}
		w.send(wallet, 3)
		pass(time.Minute)
		failed, behind := w.row(chat).entries()[0], w.row(chat).entries()[1]
		want(w, "stored error", failed.Error, errHandler.Error())
		want(w, "has the long backoff", failed.Tries <= 7, true)
		want(w, "time of the message behind it", behind.At, failed.At)

		w.send(wallet, 1)
		w.send("wallet/2", 1)
		w.checkOrder("wallet/2")
		want(w, "stored attempts after another message", w.firstEntry(chat).Tries, failed.Tries)
		isFixed.Store(true)
		pass(2 * time.Minute)
		w.checkOrder(wallet)
	})
}

func TestMessage_PassesSkewedFloor(t *testing.T) {
	runWorld(t, func(w *world) {
		w.countDeliveries(w.arrive)
		w.change(wallet, func(r *row) {
			r.setInbox(func(stored *inbox) { stored.Floor = time.Now().Add(time.Hour).UnixMilli() })
		})
		w.send(wallet, 2)
		w.checkOrder(wallet)
	})
}

func TestMessage_PausesAfterBadReply(t *testing.T) {
	for name, ack := range map[string]jobrow.Ack{
		"empty": {}, "too many": {Applied: 2}, "negative": {Applied: -1}, "low floor": {Floor: 1}, "failure of none": {Applied: 1, Failure: "x"},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				deliveries := w.countDeliveries(func(context.Context, jobrow.Delivery) (jobrow.Ack, error) { return ack, nil })
				w.send(wallet, 1)
				want(w, "deliveries", deliveries.Load(), 1)
				want(w, "stored error", w.firstEntry(chat).Error, errInvalidAck.Error())
			})
		})
	}
}

func TestMessage_SilentReceiverDelaysNoOtherKind(t *testing.T) {
	runWorld(t, func(w *world) {
		w.deliver = func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
			if d.To != wallet {
				<-ctx.Done()
			}
			return w.arrive(ctx, d)
		}
		for i := range jobrow.RunningMax + 1 {
			w.send(fmt.Sprint("silent/", i), 1)
		}
		w.send(wallet, 1)
		w.checkOrder(wallet)
		pass(DeliveryTimeout + slowMin + time.Second)
		want(w, "timeouts", len(w.observed(Failed)), jobrow.RunningMax+1)
	})
}

func TestMessage_LimitsOpenDeliveries(t *testing.T) {
	for name, test := range map[string]struct {
		senders, receivers int
		atOnce, later      int64
	}{
		"one key":   {jobrow.RunningMax, 1, receiverDeliveriesMax, receiverDeliveriesMax},
		"many keys": {1, openDeliveriesMax + 1, jobrow.RunningMax, openDeliveriesMax},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				var open atomic.Int64
				w.deliver = func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
					open.Add(1)
					return staysSilent(ctx, d)
				}
				for sender := range test.senders {
					w.change(fmt.Sprint("chat/", sender), func(r *row) {
						for receiver := range test.receivers {
							r.send(fmt.Sprint("silent/", receiver), 0)
						}
					})
				}
				want(w, "deliveries at once", open.Load(), test.atOnce)
				pass(DeliveryTimeout / 2)
				want(w, "deliveries later", open.Load(), test.later)
			})
		})
	}
}

// The report of its removal is lost, as when the State's process exits.
func TestMessage_GoneFromRowIsDropped(t *testing.T) {
	runWorld(t, func(w *world) {
		deliveries := w.countDeliveries(w.arrive)
		w.change(chat, func(*row) {})
		w.owner(chat).queue.Report(jobrow.Report{Put: []jobrow.Entry{{Token: "1-gone", To: wallet, At: 1, Stamp: 1, Sent: true}}})
		pass(time.Minute)
		want(w, "deliveries", deliveries.Load(), 1)
	})
}

func TestMessage_ReportsFailedWrite(t *testing.T) {
	runWorld(t, func(w *world) {
		w.deliver = func(context.Context, jobrow.Delivery) (jobrow.Ack, error) {
			w.isDown.Store(true)
			return jobrow.Ack{Applied: 1}, nil
		}
		w.send(wallet, 1)
		want(w, "failures", len(w.observed(Failed)), 1)
		want(w, "successes", len(w.observed(Done)), 0)
	})
}
