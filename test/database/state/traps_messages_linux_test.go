package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// messageTraps check both ends of a message.
var messageTraps = []trap{
	{"message-send", all, withJobs(sendsMessage)},
	{"message-sender-deleted", all, withJobs(senderDeleted)},
	{"message-receive", all, withJobs(receivesMessages)},
	{"message-twice", all, withJobs(deliveredTwice)},
	{"message-applies-nothing", all, withJobs(deliveryAppliesNothing)},
	{"message-stale-receiver", all, withJobs(staleReceiver)},
	{"message-burst", all, withJobs(burstSharesWrites)},
	{"message-reply", all, withJobs(repliesToMessage)},
	{"message-reply-without-alarm", all, withJobs(replyWithoutAlarm)},
	{"message-write-lands", all, withJobs(failedDeliveryRecord(true))},
	{"message-write-late", all, withJobs(failedDeliveryRecord(false))},
	{"message-forget", all, withJobs(forgetsDeliveryRecords)},
	{"message-receiver-deleted", all, withJobs(receiverDeleted)},
	{"message-below-floor", all, withJobs(belowFloor)},
	{"message-handler-error", all, withJobs(receiverThrows(throwError, "sold out"))},
	{"message-handler-state-error", all, withJobs(receiverThrows(throwStateError, "another key has moved"))},
	{"message-unknown-name", all, withJobs(unknownMessage)},
	{"message-records-max", all, withJobs(tooManyDeliveryRecords)},
}

func (s *session) wantDeliveryRecords(floor int64, records ...string) {
	s.t.Helper()
	if got := s.header(); got.Floor != floor || fmt.Sprint(got.DeliveryRecords) != fmt.Sprint(records) {
		s.t.Fatalf("got the floor %d and the delivery records %q, want %d and %q", got.Floor, got.DeliveryRecords, floor, records)
	}
}

func sendsMessage(d *timed) {
	before := time.Now().UnixMilli()
	d.under(7).change(appendItem("a"), step{"send", "wallet", "a/é%41", "debit", 5}).wantItems("a")
	after := time.Now().UnixMilli() + 1 // a library rounds up
	got := d.onlyEntry()
	if !tokenOfEpoch7.MatchString(got.Token) || min(got.At, got.Stamp) < before || max(got.At, got.Stamp) > after {
		d.t.Fatalf("got the entry %+v, want a token of its epoch, and times from %d to %d", got, before, after)
	}
	d.wantEqual("the message", got, jobrow.Entry{Token: got.Token, Name: "debit", At: got.At, Args: toJSON(5), To: "wallet/a/é%41", Stamp: got.Stamp})
	d.wantEqual("the alarm", d.agent.alarm(), got.At)
	d.wantWrites(1)
}

// A message that is committed must arrive.
func senderDeleted(d *timed) {
	d.change(appendItem("a"), scheduleID("a"), sendScript("wallet", "1")).wantSuccess()
	d.do("delete").wantSuccess()
	d.change(sendScript("wallet", "2"), deleteKey, sendScript("wallet", "3")).wantItems()
	h, rest := d.splitRow()
	var receivers []string
	for _, e := range h.Entries {
		receivers = append(receivers, e.To)
	}
	d.wantEqual("the receivers", receivers, []string{"wallet/1", "wallet/2", "wallet/3"})
	d.wantEqual("the value", rest, "")
}

// A delivery is one write, which needs no alarm.
func receivesMessages(d *timed) {
	signature := jobrow.Entry{Token: "c", Name: "sign", At: 5, Stamp: 5}
	d.deliver(adding("a", 7), adding("b", 6), signature).wantApplied(3)
	d.wantRow(nil, "a", "b", "shop", "a/é")
	d.wantDeliveryRecords(0, "a", "b", "c")
	d.wantWrites(1)
	d.wantSets(0)
}

// The ack was lost. A delivery record counts even below the floor, and for the next owner.
func deliveredTwice(d *timed) {
	d.deliver(adding("a", 5)).wantApplied(1)
	d.forget(adding("other", 6))
	d.under(2).deliver(adding("a", 5), adding("b", 7)).wantApplied(2)
	d.wantRow(nil, "a", "b")
}

// A delivery record that the owner has only loaded may not be durable, so the first repeat under an epoch is written.
func deliveryAppliesNothing(d *timed) {
	d.forget(adding("other", 4))
	d.deliver(adding("a", 5)).wantApplied(1)
	d.deliver(adding("a", 5)).wantApplied(1)
	d.wantWrites(2)

	d = d.under(2)
	d.deliver(adding("late", 4)).wantAck(jobrow.Ack{Floor: 4})
	d.deliver(jobrow.Entry{Token: "b", Name: "newer", At: 6, Stamp: 6}).wantStopAt(0, "newer", false)
	d.deliver(message("b", 6, throwError)).wantStopAt(0, "sold out", true)
	d.wantWrites(2)
	d.deliver(adding("a", 5)).wantApplied(1)
	d.deliver(adding("a", 5), adding("late", 4)).wantAck(jobrow.Ack{Applied: 1, Floor: 4})
	d.wantWrites(3)
}

// The earlier owner's copy lacks the delivery record, so it must not report that record as forgotten.
func staleReceiver(d *timed) {
	d.deliver(adding("a", 5)).wantApplied(1)
	// The next owner is another process, so this State keeps its copy.
	header := toJSON(rowHeader{Entries: []jobrow.Entry{}, DeliveryRecords: []string{"a", "b"}})
	d.exec(fmt.Sprintf("UPDATE {table} SET epoch = 2, value = 'j%s\n' WHERE identity = '%s'", header, d.identity))
	d.post(jobrow.Delivery{IsForget: true, Messages: []jobrow.Entry{adding("b", 6)}}).wantNoneApplied()
	d.wantDeliveryRecords(0, "a", "b")
}

// The deliveries that wait for a write share the next one. One that fails affects no other.
func burstSharesWrites(d *timed) {
	const burst = 12
	d.deliver(adding("forgotten", 4)).wantApplied(1)
	write := d.holdWrite("first")
	calls := []agentCall{d.deliver(adding("first", 5))}
	write.await()
	failing := d.deliver(message("failing", 5, appendItem("lost"), throwError))
	calls = append(calls, d.post(jobrow.Delivery{IsForget: true, Messages: []jobrow.Entry{adding("forgotten", 4)}}))
	for i := range burst {
		calls = append(calls, d.deliver(message(fmt.Sprint(i), 5, appendItem("x"))))
	}
	d.awaitReports()
	d.letStart()
	write.deliver()
	for _, call := range calls {
		call.wantApplied(1)
	}
	failing.wantStopAt(0, "sold out", true)
	d.wantRow(nil, append([]any{"forgotten", "first"}, slices.Repeat([]any{"x"}, burst)...)...)
	if got := d.stored().version; got > burst/2 {
		d.t.Fatalf("got %d writes for %d deliveries", got, len(calls))
	}
}

func repliesToMessage(d *timed) {
	d.deliver(message("a", 5, sendScript("shop", "1"), schedule(options{"at": past}))).wantApplied(1)
	d.wantEqual("the number of entries", len(d.header().Entries), 2)
	d.wantKnown()
	d.wantAlarm(past)
}

// wantNoneApplied accepts both ways to report an outage.
func (r agentCall) wantNoneApplied() {
	r.t.Helper()
	reply := r.reply()
	hasFailedAck := reply.Ack != nil && reply.Ack.Applied == 0 && reply.Ack.Failure != "" && !reply.Ack.IsHandlerError
	hasError := reply.Error != "" && !reply.IsHandlerError
	if !hasFailedAck && !hasError {
		r.t.Fatalf("got the reply %s, want an outage", toJSON(reply))
	}
}

// The later message must not overtake.
func replyWithoutAlarm(d *timed) {
	messages := []jobrow.Entry{message("a", 5, appendItem("a"), sendScript("shop", "1")), adding("b", 6)}
	d.agent.replyTo("alarm", noLeader)
	d.deliver(messages...).wantNoneApplied()
	d.get().wantItems()
	d.agent.replyTo("alarm", nil)
	d.deliver(messages...).wantApplied(2)
	d.get().wantItems("a", "b")
}

func failedDeliveryRecord(landsFirst bool) func(*timed) {
	return func(d *timed) {
		write := d.holdWrite("once")
		failed := d.deliver(adding("once", 5))
		write.await()
		d.cut()
		failed.wantNoneApplied()
		if landsFirst {
			write.deliverLate()
		}
		d.deliver(adding("once", 5), adding("b", 6)).wantApplied(2)
		if !landsFirst {
			write.deliverLate()
		}
		d.wantRow(nil, "once", "b")
	}
}

// The floor never falls.
func forgetsDeliveryRecords(d *timed) {
	d.deliver(adding("a", 5), adding("b", 9), adding("c", 7)).wantApplied(3)
	d.forget(adding("b", 9), adding("a", 5))
	d.wantDeliveryRecords(9, "c")
	d.forget(adding("c", 7))
	d.wantDeliveryRecords(9)
	d.wantRow(nil, "a", "b", "c")
}

// A frozen sender's copies arrive before and after the delivery record is forgotten.
func receiverDeleted(d *timed) {
	d.deliver(adding("a", 5)).wantApplied(1)
	d.do("delete").wantSuccess()
	d.deliver(adding("a", 5)).wantApplied(1)
	d.forget(adding("a", 5))
	d.change(deleteKey).wantItems()
	d.under(2).deliver(adding("a", 5)).wantAck(jobrow.Ack{Floor: 5})
	d.wantRow(nil)
}

// A message below the floor holds up the later ones, until it has a new stamp.
func belowFloor(d *timed) {
	d.forget(adding("other", 100))
	d.deliver(adding("a", 101), adding("b", 5), adding("c", 200)).wantAck(jobrow.Ack{Applied: 1, Floor: 100})
	d.deliver(adding("b", 102), adding("c", 200)).wantApplied(2)
	d.deliver(adding("b", 5)).wantApplied(1)
	d.wantRow(nil, "a", "b", "c")
}

// The earlier messages are stored, the failed one leaves nothing, and the later ones wait.
func receiverThrows(how step, failure string) func(*timed) {
	return func(d *timed) {
		failing := message("b", 6, appendItem("lost"), scheduleID("lost"), how)
		d.deliver(adding("a", 5), failing, adding("c", 7)).wantStopAt(1, failure, true)
		d.wantRow(nil, "a")
		d.wantDeliveryRecords(0, "a")
	}
}

// During a rollout, the receiver soon has the name. So this gets the short backoff.
func unknownMessage(d *timed) {
	for _, name := range []string{"newer", "toString"} {
		unknown := jobrow.Entry{Token: "b", Name: name, At: 6, Stamp: 6}
		d.deliver(adding("a", 5), unknown, adding("c", 7)).wantStopAt(1, name, false)
	}
	d.wantRow(nil, "a")
	d.wantDeliveryRecords(0, "a")
}

func tooManyDeliveryRecords(d *timed) {
	full := rowHeader{Entries: []jobrow.Entry{}}
	for i := range jobrow.DeliveryRecordsMax - 1 {
		full.DeliveryRecords = append(full.DeliveryRecords, fmt.Sprint(i))
	}
	d.insertKey("1", fmt.Sprintf("j%s\n", toJSON(full)))
	d.deliver(adding("a", 5), adding("b", 6)).wantStopAt(1, "receipts", false)
	d.forget(adding("a", 5))
	d.deliver(adding("b", 6)).wantApplied(1)
	d.wantRow(nil, "a", "b")
}
