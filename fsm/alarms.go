package fsm

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// AlarmFeature is the name of the [Feature] that [SetAlarm], [EndAlarm] and [ClearAlarm] belong to.
const AlarmFeature = "alarms"

// AlarmOwner is the placement on whose behalf a command changes an alarm. The command takes effect
// only if that placement is settled. It may be draining.
type AlarmOwner struct {
	Identity    placement.Identity
	Incarnation placement.Incarnation
	Epoch       placement.Epoch
}

// SetAlarm creates the alarm of an identity, or moves it earlier. It never postpones the alarm, so a
// delayed or repeated command loses no deadline. The alarm always gets a new version, so that a
// callback that has not seen the new deadline cannot end it. It needs [AlarmLevel].
//
// Verdicts: Done with the version in Result.Token, EpochMismatch, LimitReached.
type SetAlarm struct {
	AlarmOwner
	// Due is in Unix milliseconds.
	Due uint64
	// Limit is the number of alarms at which no other is created, or zero. It is in the command
	// because the servers' settings may differ.
	Limit uint64
}

// EndAlarm postpones or deletes an alarm after its callback. It needs [AlarmLevel].
//
// Verdicts: Done, EpochMismatch, or Already if there is no alarm with the version.
type EndAlarm struct {
	AlarmOwner
	// Next is the new time in Unix milliseconds. Zero deletes the alarm.
	Next    uint64
	Version placement.Epoch
}

// ClearAlarm deletes the alarm of an identity without an owner. An owner would rely on the alarm, and
// not set it again for a later deadline. It needs [AlarmLevel].
//
// Verdicts: Done, Already if there is no alarm, or EpochMismatch with Result.Owner.
type ClearAlarm struct{ Identity placement.Identity }

func (o *AlarmOwner) validate(due uint64) error {
	if due > snapshot.AlarmDueMax {
		return fmt.Errorf("alarm time %d is after the year 9999", due)
	}
	return validatePlacementRef(o.Identity, o.Incarnation, o.Epoch)
}

// Validate checks the owner and the time.
func (c *SetAlarm) Validate() error {
	if c.Due == 0 {
		return errors.New("the alarm time is zero")
	}
	return c.validate(c.Due)
}

// Validate checks the owner and the time.
func (c *EndAlarm) Validate() error { return c.validate(c.Next) }

// Validate checks the identity.
func (c *ClearAlarm) Validate() error { return c.Identity.Validate() }

func (*SetAlarm) op() op   { return opSetAlarm }
func (*EndAlarm) op() op   { return opEndAlarm }
func (*ClearAlarm) op() op { return opClearAlarm }

func (o *AlarmOwner) appendOwner(b []byte) []byte {
	return appendFixed(appendFixed(appendIdentity(b, o.Identity), 3, uint64(o.Incarnation)), 4, uint64(o.Epoch))
}

func (c *SetAlarm) append(b []byte) []byte {
	return appendUint(appendUint(c.appendOwner(b), 5, c.Due), 6, c.Limit)
}

func (c *EndAlarm) append(b []byte) []byte {
	return appendFixed(appendUint(c.appendOwner(b), 5, c.Next), 6, uint64(c.Version))
}

func (c *ClearAlarm) append(b []byte) []byte { return appendIdentity(b, c.Identity) }

// decodeAlarmIdentity decodes a field that all three commands have.
func decodeAlarmIdentity(f *field, id *placement.Identity) error {
	switch {
	case f.is(1, protowire.BytesType):
		id.Kind = f.text()
	case f.is(2, protowire.BytesType):
		id.Key = f.text()
	default:
		return f.unknown("a command about an alarm")
	}
	return nil
}

// decodeField decodes a field that SetAlarm and EndAlarm share.
func (o *AlarmOwner) decodeField(f *field, due *uint64) error {
	switch {
	case f.is(3, protowire.Fixed64Type):
		o.Incarnation = placement.Incarnation(f.value)
	case f.is(4, protowire.Fixed64Type):
		o.Epoch = placement.Epoch(f.value)
	case f.is(5, protowire.VarintType):
		*due = f.value
	default:
		return decodeAlarmIdentity(f, &o.Identity)
	}
	return nil
}

// checkAlarmOwner returns the identity's placement, with the verdict Done if it is that of o.
func (m *Machine) checkAlarmOwner(o *AlarmOwner) Result {
	e := m.edit.Seek(o.Identity)
	if e.Phase != placement.Settled || e.Owner != o.Incarnation || e.Epoch != o.Epoch {
		return Result{Verdict: placement.EpochMismatch, Entry: e}
	}
	return Result{Verdict: placement.Done, Entry: e}
}

func (m *Machine) applySetAlarm(b []byte) (Result, error) {
	var c SetAlarm
	err := forEachField(b, func(f *field) error {
		if !f.is(6, protowire.VarintType) {
			return c.decodeField(f, &c.Due)
		}
		c.Limit = f.value
		return nil
	})
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	r := m.checkAlarmOwner(&c.AlarmOwner)
	if r.Verdict != placement.Done {
		return r, nil
	}
	v := m.edit.View()
	next := snapshot.Alarm{Identity: c.Identity, Due: c.Due, Version: m.epoch()}
	if old, ok := v.Alarm(c.Identity); ok {
		next.Due = min(old.Due, c.Due)
	} else if c.Limit != 0 && uint64(v.AlarmCount()) >= c.Limit {
		return Result{Verdict: placement.LimitReached}, nil
	}
	m.edit.PutAlarm(next)
	r.Token = next.Version
	return r, nil
}

func (m *Machine) applyEndAlarm(b []byte) (Result, error) {
	var c EndAlarm
	err := forEachField(b, func(f *field) error {
		if !f.is(6, protowire.Fixed64Type) {
			return c.decodeField(f, &c.Next)
		}
		c.Version = placement.Epoch(f.value)
		return nil
	})
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	r := m.checkAlarmOwner(&c.AlarmOwner)
	if r.Verdict != placement.Done {
		return r, nil
	}
	switch old, ok := m.edit.View().Alarm(c.Identity); {
	case !ok || old.Version != c.Version:
		r.Verdict = placement.Already
	case c.Next == 0:
		m.edit.DropAlarm(c.Identity)
	default:
		m.edit.PutAlarm(snapshot.Alarm{Identity: c.Identity, Due: c.Next, Version: m.epoch()})
	}
	return r, nil
}

func (m *Machine) applyClearAlarm(b []byte) (Result, error) {
	var c ClearAlarm
	err := forEachField(b, func(f *field) error { return decodeAlarmIdentity(f, &c.Identity) })
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	if _, ok := m.edit.View().Alarm(c.Identity); !ok {
		return Result{Verdict: placement.Already}, nil
	}
	if e := m.edit.Seek(c.Identity); e.Owner != 0 {
		return Result{Verdict: placement.EpochMismatch, Entry: e, Owner: m.edit.Incarnation(e.Owner)}, nil
	}
	m.edit.DropAlarm(c.Identity)
	return Result{Verdict: placement.Done}, nil
}
