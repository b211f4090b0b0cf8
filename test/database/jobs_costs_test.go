//go:build linux

package database

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// This file has the rows of TestJobs for needless costs: a repeated handler, a write, or an alarm.

// The result fits once a request has emptied the value.
func testKeptResult(_ *testing.T, k *noteKey) {
	half := strings.Repeat("x", sqlstate.ValueBytesMax/2)
	k.onWork(func(context.Context, *noteJob) (noteChange, error) { return appendLine(half), nil })
	k.change(appendLine(half))
	k.change(schedule(jobOptions{}))
	k.awaitError("at most")
	time.Sleep(5 * time.Second)
	k.want(1, half)
	k.change(func(n *note, _ *jobKey) error { n.Lines = nil; return nil })
	k.settle(half)
	k.wantRuns(1)
}

// A change can refuse its result, as when the value has changed since the job's start. The handler must then
// compute a new one, after the ordinary backoff.
func testRefusedResult(t *testing.T, k *noteKey) {
	for _, refuse := range []noteChange{
		func(*note, *jobKey) error { return errors.New("outdated") },
		func(n *note, _ *jobKey) error { n.Lines = []string{"half"}; panic("outdated") },
	} {
		k := k.newKey(t)
		k.onWork(func(_ context.Context, job *noteJob) (noteChange, error) {
			if job.Attempt == 1 {
				return refuse, nil
			}
			return appendLine("answer"), nil
		})
		k.change(schedule(jobOptions{}))
		time.Sleep(5 * time.Second)
		k.wantRuns(2)
		k.want(0, "answer")
	}
}

// A result that can never be stored is kept for ten minutes. Its handler must then get to give up.
func testUnstorableResult(_ *testing.T, k *noteKey) {
	k.onWork(func(_ context.Context, job *noteJob) (noteChange, error) {
		if job.Attempt > 1 {
			return appendLine("gave up"), nil
		}
		return appendLine("half a rune: \xc3"), nil
	})
	k.change(schedule(jobOptions{}))
	time.Sleep(9 * time.Minute)
	k.wantRuns(1)
	time.Sleep(9 * time.Minute) // the eleventh attempt comes after 13 to 17 minutes
	k.want(0, "gave up")
	k.wantRuns(2)
}

// A result or a message that would lose an unexported field fails as its handler would, and alone.
func testUnexportedFieldOfJob(t *testing.T, k *noteKey) {
	k.onWork(func(context.Context, *noteJob) (noteChange, error) {
		return func(n *note, _ *jobKey) error { n.unstored = true; return nil }, nil
	})
	k.change(schedule(jobOptions{}))
	k.awaitError("field unstored")

	sender, receiver := k.newKey(t), k.newKey(t)
	sender.change(send(receiver, "1", "set unstored"))
	sender.awaitError("field unstored")
	receiver.want(0, "1")
}

// alarm returns the time of the key's alarm, or the zero time.
func (k *noteKey) alarm() time.Time {
	k.t.Helper()
	for alarm, err := range k.cluster.Client().Alarms(k.t.Context(), lookupclient.AlarmFilter{}) {
		check(k.t, err)
		if alarm.Identity == k.id {
			return alarm.Due
		}
	}
	return time.Time{}
}

func testAlarmEndsWithEntries(t *testing.T, k *noteKey) {
	at := inAnHour().Truncate(time.Millisecond)
	reminder := schedule(jobOptions{ID: "a", At: at})
	var emptied []*noteKey
	for _, name := range []string{"cancel", "Key.Delete", "State.Delete"} {
		k := k.newKey(t)
		k.change(reminder)
		k.stop()
		k.do(func(u *noteTurn) error { defer u.a.Stop(); return removals[name](u) })
		emptied = append(emptied, k)
	}
	rejected := k.newKey(t)
	rejected.onNextWrite(rejectWrite)
	rejected.wantError(rejected.tryChange(reminder), lookupclient.ErrNotWritten)

	k.change(reminder)
	k.do(removals["cancel"])
	k.change(reminder) // it follows before the alarm has ended

	time.Sleep(10 * time.Second)
	for _, k := range append(emptied, rejected) {
		if got := k.alarm(); !got.IsZero() {
			t.Errorf("%v has no entry, but an alarm at %v", k.id, got)
		}
	}
	if got := k.alarm(); !got.Equal(at) {
		t.Errorf("a key with a job has the alarm %v, want %v", got, at)
	}
}

func testDeliveryThatAppliesNothing(t *testing.T, k *noteKey) {
	courier := k.newCourier()
	k.onMessage(func(_ *jobKey, m lookupclient.Message[string]) error {
		if m.Args == "refused" {
			return errors.New("refused")
		}
		return nil
	})
	message := func(name, line string, stamp int64) jobrow.Entry {
		return jobrow.Entry{Token: "1-" + line, Name: name, Args: []byte(`"` + line + `"`), To: k.id.String(), Stamp: stamp}
	}
	deliver := func(d jobrow.Delivery, applied int, writes int64) {
		t.Helper()
		d.From, d.To = "note/sender", k.id.String()
		before := k.writes.Load()
		ack, err := courier.Deliver(t.Context(), d)
		if got := k.writes.Load() - before; err != nil || ack.Applied != applied || got != writes {
			t.Errorf("%+v: got %+v, %v and %d writes; want %d applied and %d writes", d, ack, err, got, applied, writes)
		}
	}
	first := []jobrow.Entry{message("add", "first", 200)}
	refused := []jobrow.Entry{message("add", "late", 100), message("unknown", "early", 300), message("add", "refused", 300)}
	deliver(jobrow.Delivery{IsForget: true, Messages: refused[:1]}, 1, 1)
	deliver(jobrow.Delivery{Messages: first}, 1, 1)
	deliver(jobrow.Delivery{Messages: first}, 1, 0)

	k.stop()
	for messages := range slices.Chunk(refused, 1) {
		deliver(jobrow.Delivery{Messages: messages}, 0, 0)
	}
	deliver(jobrow.Delivery{Messages: first}, 1, 1) // a receipt that was only loaded may not be durable
	deliver(jobrow.Delivery{Messages: append(first, refused...)}, 1, 0)
	k.want(0, "first")
}

// The row must become empty, so that a purge finds it. A request that is repeated after that has no effect.
func testDeletionEmptiesRow(t *testing.T, k *noteKey) {
	request := func(idempotencyKey string, change noteChange) func(*noteTurn) error {
		return func(u *noteTurn) error {
			_, err := u.once.Change(u.ctx, u.a, "", idempotencyKey, nil, func(n *note, key *jobKey) (string, error) { return "", change(n, key) })
			return err
		}
	}
	add := request("add", appendLine("once"))
	erase := request("erase", func(_ *note, key *jobKey) error { key.Delete(); return nil })
	for name, remove := range map[string]func(*noteTurn) error{
		"State.Delete": removals["State.Delete"], "Key.Delete": removals["Key.Delete"], "Once.Change": erase,
	} {
		k := k.newKey(t)
		k.do(add)
		k.do(func(u *noteTurn) error { defer u.a.Stop(); return remove(u) })
		if got := k.column(); got != "" {
			t.Errorf("%s: got the row %q, want an empty one", name, got)
		}
		k.site.exec(t, "DELETE FROM berth_state WHERE value IS NULL")
		k.do(add)
		k.want(0)
	}

	// What a change stores after its deletion stays.
	k.do(add)
	k.change(func(n *note, key *jobKey) error { key.Delete(); return appendLine("new")(n, key) })
	k.want(0, "new")

	// If the receipts cannot move, they stay in the row.
	k.site.exec(t, "CREATE TRIGGER refuse BEFORE INSERT ON berth_receipts BEGIN SELECT RAISE(ABORT, 'refused'); END")
	k.do(removals["State.Delete"])
	k.do(add)
	k.want(0)
}
