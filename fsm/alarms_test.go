package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func (a *applier) settleForAlarm(id placement.Identity) AlarmOwner {
	e := a.one(Command{Body: &Place{Identity: id}}).Entry
	a.as("", 0, &Confirm{id, e.Owner, e.Epoch}, placement.Done)
	return AlarmOwner{id, e.Owner, e.Epoch}
}

// alarmStep applies a command, checks the time of cart1's alarm, and returns the result's version.
func (a *applier) alarmStep(body Body, verdict placement.Verdict, due uint64) placement.Epoch {
	a.t.Helper()
	r := a.as("", 0, body, verdict)
	v := a.m.Publish()
	if got, _ := v.Alarm(cart1); got.Due != due {
		a.t.Errorf("after %T%+[1]v: got an alarm at %d, want %d", body, got.Due, due)
	}
	if got, want := v.Digest(), v.RecomputeDigest(); got != want {
		a.t.Errorf("after %T: got digest %v, want %v", body, got, want)
	}
	return r.Token
}

func TestAlarm_SetAndEnd(t *testing.T) {
	a := newOfferApplier(t, AlarmLevel)
	o := a.settleForAlarm(cart1)
	a.alarmStep(&SetAlarm{o, 20, 1}, placement.Done, 20)
	ordered := a.alarmStep(&SetAlarm{o, 10, 1}, placement.Done, 10)
	newest := a.alarmStep(&SetAlarm{o, 30, 1}, placement.Done, 10)
	a.alarmStep(&SetAlarm{a.settleForAlarm(placement.Identity{Kind: "cart", Key: "other"}), 5, 1}, placement.LimitReached, 10)
	a.alarmStep(&EndAlarm{o, 0, ordered}, placement.Already, 10)
	a.alarmStep(&EndAlarm{o, 30, newest}, placement.Done, 30)
	a.alarmStep(&EndAlarm{o, 0, newest}, placement.Already, 30)
	postponed, _ := a.m.Publish().Alarm(cart1)
	a.alarmStep(&EndAlarm{o, 0, postponed.Version}, placement.Done, 0)
	a.alarmStep(&EndAlarm{o, 40, 0}, placement.Already, 0)
}

func TestAlarm_OnlyTheOwner(t *testing.T) {
	a := newOfferApplier(t, AlarmLevel)
	e := a.one(Command{Body: &Place{Identity: cart1}}).Entry
	a.alarmStep(&SetAlarm{AlarmOwner{cart1, e.Owner, e.Epoch}, 20, 0}, placement.EpochMismatch, 0)
	o := a.settleForAlarm(cart1)
	a.alarmStep(&Evict{Identity: cart1}, placement.Done, 0)
	version := a.alarmStep(&SetAlarm{o, 20, 0}, placement.Done, 20)
	for _, other := range []AlarmOwner{{cart1, o.Incarnation, o.Epoch - 1}, {cart1, o.Incarnation + 1, o.Epoch}} {
		a.alarmStep(&SetAlarm{other, 10, 0}, placement.EpochMismatch, 20)
		a.alarmStep(&EndAlarm{other, 0, version}, placement.EpochMismatch, 20)
	}
	a.alarmStep(&ClearAlarm{cart1}, placement.EpochMismatch, 20)
	a.alarmStep(&Expire{o.Incarnation}, placement.Done, 20)
	a.alarmStep(&EndAlarm{o, 0, version}, placement.EpochMismatch, 20)
	a.alarmStep(&ClearAlarm{cart1}, placement.Done, 0)
	a.alarmStep(&ClearAlarm{cart1}, placement.Already, 0)
}

func TestAlarm_BelowItsLevel(t *testing.T) {
	a := newOfferApplier(t, OfferLevel)
	o := a.settleForAlarm(cart1)
	for _, body := range []Body{&SetAlarm{o, 1, 0}, &EndAlarm{o, 1, 1}, &ClearAlarm{cart1}} {
		a.alarmStep(body, placement.LevelNotReached, 0)
	}
}

func TestAlarm_Stored(t *testing.T) {
	a := newOfferApplier(t, AlarmLevel)
	without := a.m.Publish()
	e := snapshot.NewEditor(without)
	const count = 5000 // several frames
	for i := range count {
		e.PutAlarm(snapshot.Alarm{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint("a/", i)}, Due: uint64(1 + i%300), Version: 7})
	}
	v := e.Publish()
	if v.Digest() == without.Digest() {
		t.Error("the digest ignores alarms")
	}
	restored, err := Restore(recode(t, v), "new", 0, false)
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(restored.Alarms()); len(got) != count || !slices.Equal(got, slices.Collect(v.Alarms())) {
		t.Errorf("after a restore: got %d alarms, want the same %d", len(got), count)
	}
}
