package fsm

import (
	"fmt"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// This file decides what the authenticated caller of a command may do.

// caller is the authenticated sender of a command. The zero value means that there is none.
type caller struct {
	name  string // does not alias the log entry
	scope uint64 // of its request IDs; see [snapshot.Result.Scope]
}

// callersCachedMax bounds Machine.callers.
const callersCachedMax = 4096

func validateCaller(name string) error {
	if err := placement.ValidateText(name, placement.CallerBytesMax); err != nil {
		return fmt.Errorf("caller: %w", err)
	}
	return nil
}

// scopeOf returns the scope of a caller's request IDs, or zero if there is no caller.
func scopeOf(name []byte) uint64 {
	if len(name) == 0 {
		return 0
	}
	return max(1, xxh3.Hash(name))
}

// callerNamed returns the caller with a name from the log, or false if the name is invalid. It
// allocates only for a name that it has not seen recently.
func (m *Machine) callerNamed(name []byte) (caller, bool) {
	if c, ok := m.callers[string(name)]; ok {
		return c, true
	}
	c := caller{name: string(name), scope: scopeOf(name)}
	if validateCaller(c.name) != nil {
		return caller{}, false
	}
	if m.callers == nil || len(m.callers) == callersCachedMax {
		m.callers = map[string]caller{}
	}
	m.callers[c.name] = c
	return c, true
}

// admit makes the sender of c the current caller. It returns Done, or the verdict that rejects c.
// owned reports whether c acts on a session that belongs to the caller.
func (m *Machine) admit(c *command) (verdict placement.Verdict, owned bool) {
	v := m.edit.View()
	if v.Cluster.FeatureLevel < CallerLevel {
		return placement.LevelNotReached, false
	}
	var valid bool
	if m.caller, valid = m.callerNamed(c.caller); !valid {
		return placement.Invalid, false
	}
	id := c.session()
	if id == 0 {
		return placement.Done, false
	}
	s, _ := v.Session(id)
	if !placement.MayUse(m.caller.name, s.Caller) {
		return placement.Denied, false
	}
	return placement.Done, s.Caller != ""
}

// session returns the session that c acts on behalf of, or zero.
func (c *command) session() (id placement.SessionID) {
	var number protowire.Number
	switch c.op {
	case opCloseSession:
		number = 1
	case opAcquireLock, opReleaseLock:
		number = 2
	default:
		return 0
	}
	for b := c.body; len(b) > 0; {
		f, rest, err := nextField(b)
		if err != nil {
			return 0 // decoding the body reports it
		}
		if b = rest; f.is(number, protowire.Fixed64Type) {
			id = placement.SessionID(f.value)
		}
	}
	return id
}

// recall returns the retained result of the current caller's request, or nil.
//
// It also looks among the results without a caller. Suppose that the caller "shop" places cart/42, the
// response is lost, and the cluster reaches CallerLevel. The first attempt was logged without a caller,
// but the retry carries "shop". If the retry did not find that result, it would be applied again.
//
// That cannot happen if owned is set, which means that the request acts on a session of this caller.
// Such a session was opened at CallerLevel, so every attempt has had the caller.
func (m *Machine) recall(r snapshot.RequestID, owned bool) *snapshot.Result {
	old := m.edit.RecallIn(m.caller.scope, r)
	mayPredateCallers := m.caller.scope != 0 && !owned
	if old == nil && mayPredateCallers {
		return m.edit.Recall(r)
	}
	return old
}

// foreignIncarnation returns the newest live incarnation of a name that belongs to another caller
// than the current one, or nil.
func (m *Machine) foreignIncarnation(id placement.MemberID) (found *placement.Member) {
	if m.caller.name == "" {
		return nil
	}
	v := m.edit.View()
	if current := v.Roster.Find(id); current != nil && current.Caller != "" {
		if current.Caller == m.caller.name {
			return nil
		}
		return current
	}
	if m.aliveCount == v.Roster.Len() {
		return nil // no incarnation is superseded
	}
	for x := range v.Members() {
		if x.ID == id && x.State.Alive() && !placement.MayUse(m.caller.name, x.Caller) &&
			(found == nil || x.Incarnation > found.Incarnation) {
			found = x
		}
	}
	return found
}
