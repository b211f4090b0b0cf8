// Package callgroup writes and reads [apiv1.CallGroup], the compact form of calls on a pipeline. A
// group is only an abbreviation: [Group.Call] returns the ordinary calls that it stands for, each
// with its own ID, timeout and request ID. A client collects calls in a [Builder], and a server
// checks the result with [Open]. Both derive request IDs here, so they always agree on them.
package callgroup

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Span is the number of call IDs that a group reserves. A group's ID is a multiple of it.
const Span = 1024

// Split returns the ID of the group that a call would belong to, and the call's position in it.
func Split(id uint64) (group uint64, position int) { return id - id%Span, int(id % Span) }

const ulidBytes = len(ulid.ULID{})

// requestID returns the request ID of the call at a position. It changes the first random bits of
// the ULID. The last ones count up within a millisecond, so changing them could produce the ID of
// another request.
func requestID(base ulid.ULID, position int) ulid.ULID {
	base[6], base[7] = base[6]^byte((position+1)>>8), base[7]^byte(position+1)
	return base
}

// Request returns the request of a call with its full method name, or nil if the call has no known
// request. If a call has several, the first counts.
func Request(c *apiv1.Call) (method string, request any) {
	switch {
	case c.GetLookup() != nil:
		return apiv1.Placements_Lookup_FullMethodName, c.Lookup
	case c.GetPlace() != nil:
		return apiv1.Placements_Place_FullMethodName, c.Place
	case c.GetRemove() != nil:
		return apiv1.Placements_Remove_FullMethodName, c.Remove
	case c.GetAcquireLock() != nil:
		return apiv1.Locks_AcquireLock_FullMethodName, c.AcquireLock
	case c.GetReleaseLock() != nil:
		return apiv1.Locks_ReleaseLock_FullMethodName, c.ReleaseLock
	}
	return "", nil
}

// Group is a well-formed group, or one ordinary call. Its calls may still be invalid.
type Group struct {
	// Common has the group's ID and the fields that the calls share.
	Common *apiv1.Call

	request any              // of Common
	lists   *apiv1.CallGroup // nil for an ordinary call
	names   string
	starts  []uint32  // of each name, and the end of the last
	base    ulid.ULID // zero if the calls have no request IDs
}

// Single returns an ordinary call as a group.
func Single(c *apiv1.Call) Group {
	_, request := Request(c)
	return Group{Common: c, request: request}
}

// Open checks that the lists of m fit together.
func Open(m *apiv1.CallGroup) (Group, error) {
	g := Single(m.Common)
	n := len(m.NameLengths)
	switch {
	case m.Common == nil:
		return g, errors.New("it has no common fields")
	case m.Common.Id%Span != 0:
		return g, fmt.Errorf("its ID is not a multiple of %d", Span)
	case n == 0 || n > apiv1.BatchMax:
		return g, fmt.Errorf("it has %d calls, and must have 1 to %d", n, apiv1.BatchMax)
	}
	if err := checkLists(m, g.request); err != nil {
		return g, err
	}
	g.lists, g.names, g.starts = m, string(m.Names), make([]uint32, n+1)
	total := uint64(0)
	for i, length := range m.NameLengths {
		total += uint64(length)
		g.starts[i+1] = uint32(total)
	}
	if total != uint64(len(m.Names)) {
		return g, fmt.Errorf("its names have %d bytes, but their lengths add up to %d", len(m.Names), total)
	}
	for i := range n {
		if !utf8.ValidString(g.name(i)) {
			return g, errors.New("a name is not valid UTF-8")
		}
	}
	if r, ok := g.request.(apiv1.Retried); ok && r.GetRetry().GetRequestId() != "" {
		var err error
		if g.base, err = ulid.ParseStrict(r.GetRetry().RequestId); err != nil || g.base.IsZero() {
			return g, errors.New("its request ID is not a nonzero ULID")
		}
	}
	return g, nil
}

// checkLists checks the lists that a request needs, other than the names.
func checkLists(m *apiv1.CallGroup, request any) error {
	n := len(m.NameLengths)
	_, acquires := request.(*apiv1.AcquireLockRequest)
	_, releases := request.(*apiv1.ReleaseLockRequest)
	badSessions := (acquires || releases) && len(m.Sessions) != n
	badReleases := releases && (len(m.Tokens) != n || len(m.Cancels) != n*ulidBytes)
	if len(m.TimeoutsMicros) != n || badSessions || badReleases {
		return fmt.Errorf("a list does not have one element for each of its %d calls", n)
	}
	// A call that opens a session derives request IDs from its own, as the group does. They would be
	// those of other calls in the group.
	for _, session := range m.Sessions {
		if session == 0 {
			return errors.New("a session is zero")
		}
	}
	return nil
}

// Compact reports whether g came as a group, and not as an ordinary call.
func (g *Group) Compact() bool { return g.lists != nil }

// Len returns the number of calls.
func (g *Group) Len() int { return max(1, len(g.starts)-1) }

// ID returns the ID of the call at a position.
func (g *Group) ID(position int) uint64 { return g.Common.Id + uint64(position) }

func (g *Group) name(position int) string { return g.names[g.starts[position]:g.starts[position+1]] }

// Identity returns the identity of the call at a position. It is zero unless the call is a Lookup, a
// Place or a Remove.
func (g *Group) Identity(position int) (id placement.Identity) {
	switch r := g.request.(type) {
	case *apiv1.LookupRequest:
		id.Kind, id.Key = r.Kind, r.Key
	case *apiv1.PlaceRequest:
		id.Kind, id.Key = r.Kind, r.Key
	case *apiv1.RemoveRequest:
		id.Kind, id.Key = r.Kind, r.Key
	default:
		return id
	}
	if g.Compact() {
		id.Kind, id.Key, _ = strings.Cut(g.name(position), "/")
	}
	return id
}

// Call returns the call at a position. It shares memory with the other calls, except for its Retry.
func (g *Group) Call(position int) *apiv1.Call {
	if !g.Compact() {
		return g.Common
	}
	c := &apiv1.Call{Id: g.ID(position), TimeoutMicros: g.lists.TimeoutsMicros[position], Untraced: g.Common.Untraced}
	switch r := g.request.(type) {
	case *apiv1.LookupRequest:
		id := g.Identity(position)
		c.Lookup = &apiv1.LookupRequest{
			Kind:         id.Kind,
			Key:          id.Key,
			Level:        r.Level,
			Explain:      r.Explain,
			MaxStaleness: r.MaxStaleness,
			MinIndex:     r.MinIndex,
		}
	case *apiv1.PlaceRequest:
		id := g.Identity(position)
		c.Place = &apiv1.PlaceRequest{
			Kind: id.Kind, Key: id.Key, Retry: g.retry(r.Retry, position),
			Near: r.Near, LookupFirst: r.LookupFirst, CreatedEpoch: r.CreatedEpoch, Keep: r.Keep, On: r.On,
		}
	case *apiv1.RemoveRequest:
		id := g.Identity(position)
		c.Remove = &apiv1.RemoveRequest{Kind: id.Kind, Key: id.Key, Retry: g.retry(r.Retry, position), Epoch: r.Epoch, Wait: r.Wait}
	case *apiv1.AcquireLockRequest:
		c.AcquireLock = &apiv1.AcquireLockRequest{
			Name: g.name(position), Session: g.lists.Sessions[position], Retry: g.retry(r.Retry, position),
			Mode: r.Mode, Permits: r.Permits, Wait: r.Wait, Stay: r.Stay, Delay: r.Delay,
		}
	case *apiv1.ReleaseLockRequest:
		c.ReleaseLock = &apiv1.ReleaseLockRequest{
			Name: g.name(position), Session: g.lists.Sessions[position], Token: g.lists.Tokens[position], Retry: g.retry(r.Retry, position),
			Close: r.Close, WaitingAlone: r.WaitingAlone,
		}
		if cancels := ulid.ULID(g.lists.Cancels[position*ulidBytes:]); !cancels.IsZero() {
			c.ReleaseLock.Cancels = cancels.String()
		}
	}
	return c
}

func (g *Group) retry(common *apiv1.Retry, position int) *apiv1.Retry {
	r := &apiv1.Retry{Again: common.GetAgain(), KnownIndex: common.GetKnownIndex()}
	if !g.base.IsZero() {
		r.RequestId = requestID(g.base, position).String()
	}
	return r
}
