package snapshot

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// AlarmDueMax is the latest time of an alarm: the end of the year 9999, in Unix milliseconds.
const AlarmDueMax = 253_402_300_799_999

// Alarm is the time at which the leader wakes an identity.
type Alarm struct {
	Identity placement.Identity
	// Due is in Unix milliseconds, from 1 to [AlarmDueMax].
	Due uint64
	// Version is the epoch of the last command that set or postponed the alarm.
	Version placement.Epoch
}

func (a *Alarm) digest() uint64 {
	x := foldText(foldText(60, a.Identity.Kind), a.Identity.Key)
	return fold(fold(x, a.Due), uint64(a.Version))
}

// AlarmPosition is the place of an alarm among those of its kind, which are sorted by time and then
// by key. The zero value precedes all alarms.
type AlarmPosition struct {
	Due uint64
	Key string
}

// alarmTable holds a view's alarms. An alarm takes a node in each tree, and one string: its key in
// byIdentity is the end of its key in byTime.
type alarmTable struct {
	byIdentity tree[string, alarmValue] // keyed by Identity.String
	byTime     tree[string, struct{}]   // keyed by alarmTimeKey
	digest     uint64                   // sum of the entries' digests
}

type alarmValue struct {
	due     uint64
	version placement.Epoch
}

// alarmTimeKey returns the kind, a zero byte, the time in big-endian order, and the identity.
func alarmTimeKey(id placement.Identity, due uint64) string {
	var at [8]byte
	binary.BigEndian.PutUint64(at[:], due)
	return id.Kind + "\x00" + string(at[:]) + id.Kind + "/" + id.Key
}

// splitAlarmTimeKey is the inverse of alarmTimeKey. name is the identity's string form.
func splitAlarmTimeKey(key string) (kind string, due uint64, name string) {
	kind, rest, _ := strings.Cut(key, "\x00")
	return kind, binary.BigEndian.Uint64([]byte(rest[:8])), rest[8:]
}

// AlarmCount returns the number of alarms.
func (v *View) AlarmCount() int { return v.alarms.byIdentity.count }

// Alarm returns the alarm of an identity. ok is false if it has none.
func (v *View) Alarm(id placement.Identity) (a Alarm, ok bool) {
	value, ok := v.alarms.byIdentity.find(id.String())
	return Alarm{id, value.due, value.version}, ok
}

// Alarms yields all alarms, sorted by the identities' string form.
func (v *View) Alarms() iter.Seq[Alarm] {
	return func(yield func(Alarm) bool) {
		for name, value := range v.alarms.byIdentity.from("") {
			kind, key, _ := strings.Cut(name, "/")
			if !yield(Alarm{placement.Identity{Kind: kind, Key: key}, value.due, value.version}) {
				return
			}
		}
	}
}

// AlarmKinds yields the kinds that have alarms in ascending order, each with its earliest time.
func (v *View) AlarmKinds() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		key, _, ok := v.alarms.byTime.after("")
		for ok {
			kind, due, _ := splitAlarmTimeKey(key)
			if !yield(kind, due) {
				return
			}
			key, _, ok = v.alarms.byTime.after(kind + "\x01")
		}
	}
}

// AlarmsAfter yields the alarms of a kind that follow a position, in order.
func (v *View) AlarmsAfter(kind string, after AlarmPosition) iter.Seq[AlarmPosition] {
	return func(yield func(AlarmPosition) bool) {
		start := alarmTimeKey(placement.Identity{Kind: kind, Key: after.Key}, after.Due)
		for key := range v.alarms.byTime.from(start) {
			found, due, name := splitAlarmTimeKey(key)
			if found != kind || !yield(AlarmPosition{due, name[len(kind)+1:]}) {
				return
			}
		}
	}
}

// PutAlarm adds or replaces the alarm of an identity. It does not retain the identity's strings.
func (e *Editor) PutAlarm(a Alarm) {
	e.DropAlarm(a.Identity)
	e.addAlarm(a)
}

func (e *Editor) addAlarm(a Alarm) {
	t := &e.v.alarms
	key := alarmTimeKey(a.Identity, a.Due)
	_, _, name := splitAlarmTimeKey(key)
	t.byTime.add(e.v.gen, key, struct{}{})
	t.byIdentity.add(e.v.gen, name, alarmValue{a.Due, a.Version})
	t.digest += a.digest()
}

// DropAlarm deletes the alarm of an identity, if it has one.
func (e *Editor) DropAlarm(id placement.Identity) {
	if old, ok := e.v.Alarm(id); ok {
		t := &e.v.alarms
		t.byTime.remove(e.v.gen, alarmTimeKey(id, old.Due))
		t.byIdentity.remove(e.v.gen, id.String())
		t.digest -= old.digest()
	}
}

func (v *View) encodeAlarms(f *frameWriter) error {
	var m snapshotpb.Alarms
	left := v.AlarmCount()
	for a := range v.Alarms() {
		left--
		m.Alarms = append(m.Alarms, &snapshotpb.Alarm{Kind: a.Identity.Kind, Key: a.Identity.Key, DueMs: a.Due, Version: uint64(a.Version)})
		if len(m.Alarms) == recordsPerFrame || left == 0 {
			if err := f.message(frameAlarms, &m); err != nil {
				return err
			}
			m.Alarms = m.Alarms[:0]
		}
	}
	return nil
}

func (d *decoder) decodeAlarms(payload []byte) error {
	var m snapshotpb.Alarms
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, p := range m.Alarms {
		a := Alarm{placement.Identity{Kind: p.Kind, Key: p.Key}, p.DueMs, placement.Epoch(p.Version)}
		if err := a.Identity.Validate(); err != nil || a.Due == 0 || a.Due > AlarmDueMax {
			return d.f.corrupt("invalid alarm", err)
		}
		if _, ok := d.e.v.Alarm(a.Identity); ok {
			return d.f.corrupt("duplicate alarm", nil)
		}
		d.e.addAlarm(a)
	}
	return nil
}
