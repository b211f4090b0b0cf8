package callgroup

import (
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
)

// textBytesMax bounds each string of a request in a group. Valid strings are shorter.
const textBytesMax = 1 << 10

// Fits reports whether a request can be part of a group. A write must have a Retry. A request that
// fits cannot make its group malformed.
func Fits(request any) bool {
	switch r := request.(type) {
	case *apiv1.LookupRequest:
		return r != nil && identityFits(r.Kind, r.Key)
	case *apiv1.PlaceRequest:
		return retryFits(r.GetRetry()) && identityFits(r.Kind, r.Key) &&
			(r.Near == nil || (textFits(r.Near.Member) && textFits(r.Near.Label) && textFits(r.Near.Value)))
	case *apiv1.RemoveRequest:
		return retryFits(r.GetRetry()) && identityFits(r.Kind, r.Key)
	case *apiv1.AcquireLockRequest:
		return retryFits(r.GetRetry()) && r.Session != 0 && textFits(r.Name) && r.Ttl == nil && r.Holder == ""
	case *apiv1.ReleaseLockRequest:
		return retryFits(r.GetRetry()) && r.Session != 0 && textFits(r.Name) && (r.Cancels == "" || !parseULID(r.Cancels).IsZero())
	}
	return false
}

func retryFits(r *apiv1.Retry) bool {
	if r.GetRequestId() == "" {
		return r != nil && !r.Again
	}
	id := parseULID(r.RequestId)
	return !id.IsZero() && !requestID(id, 0).IsZero()
}

func textFits(s string) bool { return len(s) <= textBytesMax && utf8.ValidString(s) }

func identityFits(kind, key string) bool {
	return textFits(kind) && textFits(key) && strings.IndexByte(kind, '/') < 0
}

// parseULID returns zero if text is no ULID.
func parseULID(text string) ulid.ULID {
	id, err := ulid.ParseStrict(text)
	if err != nil {
		return ulid.ULID{}
	}
	return id
}

// Ordinary returns a request that satisfies [Fits] as an ordinary call, which refers to it. Like
// [Builder.Add], it gives a write a request ID if it has none.
func Ordinary(id uint64, request any, timeout time.Duration, untraced bool) *apiv1.Call {
	if r, ok := request.(apiv1.Retried); ok && r.GetRetry().RequestId == "" {
		r.GetRetry().RequestId = ulid.Make().String()
	}
	c := &apiv1.Call{Id: id, TimeoutMicros: micros(timeout), Untraced: untraced}
	c.Lookup, _ = request.(*apiv1.LookupRequest)
	c.Place, _ = request.(*apiv1.PlaceRequest)
	c.Remove, _ = request.(*apiv1.RemoveRequest)
	c.AcquireLock, _ = request.(*apiv1.AcquireLockRequest)
	c.ReleaseLock, _ = request.(*apiv1.ReleaseLockRequest)
	return c
}

// micros never returns zero, which would mean no timeout.
func micros(timeout time.Duration) uint64 { return uint64(max(1, timeout.Microseconds())) }

// Builder collects the calls of one group. All of its requests must satisfy [Fits]. It retains none
// of them.
type Builder struct {
	// Message is the group so far.
	Message *apiv1.CallGroup

	retry *apiv1.Retry // of Message.Common; nil for lookups
	base  ulid.ULID    // the request ID in retry
	own   bool         // the writes came with their request IDs
}

// NewBuilder returns an empty group for requests like the given one, with room for about n. id must
// be a multiple of [Span].
func NewBuilder(id uint64, request any, untraced bool, n int) Builder {
	const typicalNameBytes = 32
	common := &apiv1.Call{Id: id, Untraced: untraced}
	m := &apiv1.CallGroup{
		Common: common, Names: make([]byte, 0, n*typicalNameBytes), NameLengths: make([]uint32, 0, n), TimeoutsMicros: make([]uint64, 0, n),
	}
	b := Builder{Message: m}
	if r, ok := request.(apiv1.Retried); ok {
		b.own = r.GetRetry().RequestId != ""
		if b.own {
			b.base = requestID(parseULID(r.GetRetry().RequestId), 0) // the derivation is its own inverse
		} else {
			b.base = ulid.Make()
		}
		b.retry = &apiv1.Retry{RequestId: b.base.String(), Again: r.GetRetry().Again, KnownIndex: r.GetRetry().KnownIndex}
	}
	switch r := request.(type) {
	case *apiv1.LookupRequest:
		common.Lookup = &apiv1.LookupRequest{
			Level:        r.Level,
			Explain:      r.Explain,
			MaxStaleness: cloneDuration(r.MaxStaleness),
			MinIndex:     r.MinIndex,
		}
	case *apiv1.PlaceRequest:
		common.Place = &apiv1.PlaceRequest{Retry: b.retry, LookupFirst: r.LookupFirst, CreatedEpoch: r.CreatedEpoch, Keep: r.Keep, On: r.On}
		if r.Near != nil {
			common.Place.Near = &apiv1.Near{Member: r.Near.Member, Label: r.Near.Label, Value: r.Near.Value}
		}
	case *apiv1.RemoveRequest:
		common.Remove = &apiv1.RemoveRequest{Retry: b.retry, Epoch: r.Epoch, Wait: cloneDuration(r.Wait)}
	case *apiv1.AcquireLockRequest:
		common.AcquireLock = &apiv1.AcquireLockRequest{
			Retry: b.retry, Mode: r.Mode, Permits: r.Permits, Wait: cloneDuration(r.Wait), Stay: r.Stay, Delay: cloneDuration(r.Delay),
		}
		m.Sessions = make([]uint64, 0, n)
	case *apiv1.ReleaseLockRequest:
		common.ReleaseLock = &apiv1.ReleaseLockRequest{Retry: b.retry, Close: r.Close, WaitingAlone: r.WaitingAlone}
		m.Sessions, m.Tokens, m.Cancels = make([]uint64, 0, n), make([]uint64, 0, n), make([]byte, 0, n*ulidBytes)
	}
	return b
}

func cloneDuration(d *durationpb.Duration) *durationpb.Duration {
	if d == nil {
		return nil
	}
	return &durationpb.Duration{Seconds: d.Seconds, Nanos: d.Nanos}
}

func sameDuration(a, b *durationpb.Duration) bool {
	return a == b || (a != nil && b != nil && a.Seconds == b.Seconds && a.Nanos == b.Nanos)
}

func sameNear(a, b *apiv1.Near) bool {
	return a == b || (a != nil && b != nil && a.Member == b.Member && a.Label == b.Label && a.Value == b.Value)
}

// matchesRetry reports whether the group can give a further write its retry fields. If the write has
// a request ID, it may have been sent before, so none of them may change.
func (b *Builder) matchesRetry(r *apiv1.Retry) bool {
	if r.RequestId == "" {
		losesIndex := r.KnownIndex != 0 && b.retry.GetKnownIndex() == 0 // zero turns the check for late attempts off
		return !b.own && !losesIndex
	}
	return b.own && r.Again == b.retry.Again && r.KnownIndex == b.retry.KnownIndex &&
		parseULID(r.RequestId) == requestID(b.base, len(b.Message.NameLengths))
}

// Matches reports whether a further request has the group's common fields.
func (b *Builder) Matches(request any) bool {
	if r, ok := request.(apiv1.Retried); ok && !b.matchesRetry(r.GetRetry()) {
		return false
	}
	switch r := request.(type) {
	case *apiv1.LookupRequest:
		c := b.Message.Common.Lookup
		return c != nil && c.Level == r.Level && c.Explain == r.Explain && c.MinIndex == r.MinIndex &&
			sameDuration(c.MaxStaleness, r.MaxStaleness)
	case *apiv1.PlaceRequest:
		c := b.Message.Common.Place
		return c != nil && c.LookupFirst == r.LookupFirst && c.CreatedEpoch == r.CreatedEpoch && c.Keep == r.Keep &&
			c.On == r.On && sameNear(c.Near, r.Near)
	case *apiv1.RemoveRequest:
		c := b.Message.Common.Remove
		return c != nil && c.Epoch == r.Epoch && sameDuration(c.Wait, r.Wait)
	case *apiv1.AcquireLockRequest:
		c := b.Message.Common.AcquireLock
		return c != nil && c.Mode == r.Mode && c.Permits == r.Permits && c.Stay == r.Stay &&
			sameDuration(c.Wait, r.Wait) && sameDuration(c.Delay, r.Delay)
	case *apiv1.ReleaseLockRequest:
		c := b.Message.Common.ReleaseLock
		return c != nil && c.Close == r.Close && c.WaitingAlone == r.WaitingAlone
	}
	return false
}

// Add appends a request that matches the group, and returns the bytes of its name. The group must
// have fewer than [apiv1.BatchMax] calls. Add gives a write its request ID.
func (b *Builder) Add(request any, timeout time.Duration) (nameBytes int) {
	m := b.Message
	start := len(m.Names)
	switch r := request.(type) {
	case *apiv1.LookupRequest:
		m.Names = append(append(append(m.Names, r.Kind...), '/'), r.Key...)
	case *apiv1.PlaceRequest:
		m.Names = append(append(append(m.Names, r.Kind...), '/'), r.Key...)
		b.identify(r.Retry)
	case *apiv1.RemoveRequest:
		m.Names = append(append(append(m.Names, r.Kind...), '/'), r.Key...)
		b.identify(r.Retry)
	case *apiv1.AcquireLockRequest:
		m.Names, m.Sessions = append(m.Names, r.Name...), append(m.Sessions, r.Session)
		b.identify(r.Retry)
	case *apiv1.ReleaseLockRequest:
		cancels := parseULID(r.Cancels)
		m.Names, m.Sessions = append(m.Names, r.Name...), append(m.Sessions, r.Session)
		m.Tokens, m.Cancels = append(m.Tokens, r.Token), append(m.Cancels, cancels[:]...)
		b.identify(r.Retry)
	}
	m.NameLengths = append(m.NameLengths, uint32(len(m.Names)-start))
	m.TimeoutsMicros = append(m.TimeoutsMicros, micros(timeout))
	return len(m.Names) - start
}

// identify gives the next call the request ID that the server will derive for it, so that its retry
// can be an ordinary call.
//
// The group keeps the known index of its first call, which was known before any of its calls began.
// It must never rise: a call can be retried and applied while its group is still unsent.
func (b *Builder) identify(r *apiv1.Retry) {
	r.RequestId = requestID(b.base, len(b.Message.NameLengths)).String()
	r.KnownIndex = max(r.KnownIndex, b.retry.KnownIndex)
}
