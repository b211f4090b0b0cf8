package callgroup

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
)

func plainRequests() []proto.Message {
	return []proto.Message{
		&apiv1.LookupRequest{Kind: "cart", Key: "a/é"},
		&apiv1.PlaceRequest{Kind: "cart", Key: "1", Retry: &apiv1.Retry{}, Near: &apiv1.Near{}},
		&apiv1.RemoveRequest{Kind: "cart", Key: "1", Retry: &apiv1.Retry{}, Wait: &durationpb.Duration{}},
		&apiv1.AcquireLockRequest{Name: "l", Session: 1, Retry: &apiv1.Retry{}, Wait: &durationpb.Duration{}},
		&apiv1.ReleaseLockRequest{Name: "l", Session: 1, Retry: &apiv1.Retry{}},
	}
}

// variants returns a copy of m for each field, at any depth, with another value in that field.
func variants(m protoreflect.Message) (list []proto.Message) {
	values := map[protoreflect.Kind]any{
		protoreflect.StringKind: ulid.Make().String(), protoreflect.BoolKind: true, protoreflect.EnumKind: protoreflect.EnumNumber(2),
		protoreflect.Uint64Kind: uint64(7), protoreflect.Uint32Kind: uint32(7), protoreflect.Int64Kind: int64(7), protoreflect.Int32Kind: int32(7),
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		changes := []any{values[f.Kind()]}
		if f.Message() != nil {
			changes = nil
			for _, inner := range variants(m.NewField(f).Message()) {
				changes = append(changes, inner.ProtoReflect())
			}
		}
		for _, value := range changes {
			changed := proto.Clone(m.Interface())
			changed.ProtoReflect().Set(f, protoreflect.ValueOf(value))
			list = append(list, changed)
		}
	}
	return list
}

// roundTrip groups requests as a client does, and checks that a server reads the same requests.
func roundTrip(t *testing.T, requests ...proto.Message) (groups int) {
	t.Helper()
	for len(requests) > 0 {
		b, n := NewBuilder(Span, requests[0], true, 1), 0
		for ; n == 0 || n < len(requests) && b.Matches(requests[n]); n++ {
			b.Add(requests[n], time.Duration(n+1)*time.Second)
		}
		encoded, err := proto.Marshal(b.Message)
		received := &apiv1.CallGroup{}
		if err != nil || proto.Unmarshal(encoded, received) != nil {
			t.Fatalf("%v cannot be sent: %v", b.Message, err)
		}
		g, err := Open(received)
		if err != nil || g.Len() != n {
			t.Fatalf("Open(%v): got %d calls, %v, want %d", received, g.Len(), err, n)
		}
		for i, want := range requests[:n] {
			c := g.Call(i)
			_, got := Request(c)
			if r, ok := want.(apiv1.Retried); ok && r.GetRetry().KnownIndex < got.(apiv1.Retried).GetRetry().KnownIndex {
				r.GetRetry().KnownIndex = b.retry.KnownIndex // a later call has raised it
			}
			if !proto.Equal(got.(proto.Message), want) || c.Id != Span+uint64(i) || c.TimeoutMicros != uint64(i+1)*1e6 || !c.Untraced {
				t.Errorf("call %d: got %v, want %v with its own ID and timeout", i, c, want)
			}
		}
		requests, groups = requests[n:], groups+1
	}
	return groups
}

// No field of a request is lost, or leaks into another call, whichever of the two has it.
func TestRoundTrip_EveryField(t *testing.T) {
	for _, plain := range plainRequests() {
		for _, changed := range variants(plain.ProtoReflect()) {
			if Fits(changed) {
				roundTrip(t, proto.Clone(plain), proto.Clone(changed))
				roundTrip(t, proto.Clone(changed), proto.Clone(plain))
			}
		}
		if groups := roundTrip(t, proto.Clone(plain), proto.Clone(plain)); groups != 1 {
			t.Errorf("%v twice: got %d groups, want 1", plain, groups)
		}
	}
	if groups := roundTrip(t, plainRequests()...); groups != 5 {
		t.Errorf("five methods: got %d groups, want 5", groups)
	}
}

// The client and the server derive the same request ID for a call, and a different one for each.
func TestRequestIDs(t *testing.T) {
	var requests []proto.Message
	for i := range apiv1.BatchMax {
		requests = append(requests, &apiv1.PlaceRequest{Kind: "cart", Key: strconv.Itoa(i), Retry: &apiv1.Retry{}})
	}
	roundTrip(t, requests...)
	ids := map[string]bool{}
	for _, r := range requests {
		ids[r.(apiv1.Retried).GetRetry().RequestId] = true
	}
	if len(ids) != len(requests) || ids[""] {
		t.Errorf("got %d request IDs, want %d", len(ids), len(requests))
	}

	own := ulid.Make().String()
	repeated := &apiv1.AcquireLockRequest{Name: "l", Session: 1, Retry: &apiv1.Retry{RequestId: own, Again: true}}
	roundTrip(t, repeated)
	if repeated.Retry.RequestId != own {
		t.Errorf("got request ID %s, want the request's own, %s", repeated.Retry.RequestId, own)
	}

	// A write that has a request ID joins a group only if that changes none of its retry fields.
	base := ulid.Make()
	with := func(position int, known uint64, again bool) proto.Message {
		return &apiv1.PlaceRequest{Kind: "cart", Retry: &apiv1.Retry{RequestId: requestID(base, position).String(), KnownIndex: known, Again: again}}
	}
	for second, want := range map[proto.Message]int{with(1, 5, false): 1, with(2, 5, false): 2, with(1, 4, false): 2, with(1, 5, true): 2} {
		if got := roundTrip(t, with(0, 5, false), second); got != want {
			t.Errorf("%v: got %d groups, want %d", second, got, want)
		}
	}

	// The API documents the derivation, so it cannot change.
	if got, want := requestID(ulid.ULID{6: 0x10, 7: 0x01, 15: 9}, 256), (ulid.ULID{6: 0x11, 15: 9}); got != want {
		t.Errorf("position 256: got %x, want %x", got, want)
	}
}

func TestFits_RejectsWhatBreaksAGroup(t *testing.T) {
	for _, r := range []any{
		(*apiv1.LookupRequest)(nil),
		&apiv1.LookupRequest{Kind: "a/b", Key: "c"},
		&apiv1.LookupRequest{Kind: "cart", Key: "\xff"},
		&apiv1.LookupRequest{Kind: "cart", Key: strings.Repeat("x", textBytesMax+1)},
		&apiv1.PlaceRequest{},
		&apiv1.PlaceRequest{Retry: &apiv1.Retry{}, Near: &apiv1.Near{Value: "\xff"}},
		&apiv1.PlaceRequest{Retry: &apiv1.Retry{RequestId: "123e4567-e89b-12d3-a456-426614174000"}},
		&apiv1.PlaceRequest{Retry: &apiv1.Retry{RequestId: ulid.ULID{7: 1}.String()}},
		&apiv1.AcquireLockRequest{Name: "l", Retry: &apiv1.Retry{}},
		&apiv1.ReleaseLockRequest{Name: "l", Session: 1, Cancels: "x", Retry: &apiv1.Retry{}},
		&apiv1.RemoveRequest{},
		&apiv1.MoveRequest{Retry: &apiv1.Retry{}},
	} {
		if Fits(r) {
			t.Errorf("%T %.80q fits, want it not to", r, r)
		}
	}
}

func releaseGroup() *apiv1.CallGroup {
	r := func() any { return &apiv1.ReleaseLockRequest{Name: "é", Session: 1, Retry: &apiv1.Retry{}} }
	b := NewBuilder(Span, r(), false, 2)
	b.Add(r(), time.Second)
	b.Add(r(), time.Second)
	return b.Message
}

func TestOpen_Malformed(t *testing.T) {
	for name, change := range map[string]func(*apiv1.CallGroup){
		"no common fields":  func(m *apiv1.CallGroup) { m.Common = nil },
		"unaligned ID":      func(m *apiv1.CallGroup) { m.Common.Id++ },
		"no calls":          func(m *apiv1.CallGroup) { *m = apiv1.CallGroup{Common: m.Common} },
		"names too short":   func(m *apiv1.CallGroup) { m.Names = m.Names[1:] },
		"names too long":    func(m *apiv1.CallGroup) { m.Names = append(m.Names, 'x') },
		"lengths overflow":  func(m *apiv1.CallGroup) { m.NameLengths = []uint32{1<<32 - 1, 5} },
		"a split character": func(m *apiv1.CallGroup) { m.NameLengths = []uint32{1, 3} },
		"few timeouts":      func(m *apiv1.CallGroup) { m.TimeoutsMicros = m.TimeoutsMicros[1:] },
		"few sessions":      func(m *apiv1.CallGroup) { m.Sessions = m.Sessions[1:] },
		"few tokens":        func(m *apiv1.CallGroup) { m.Tokens = m.Tokens[1:] },
		"few cancels":       func(m *apiv1.CallGroup) { m.Cancels = m.Cancels[1:] },
		"session zero":      func(m *apiv1.CallGroup) { m.Sessions[1] = 0 },
		"no ULID":           func(m *apiv1.CallGroup) { m.Common.ReleaseLock.Retry.RequestId = "x" },
		"zero ULID":         func(m *apiv1.CallGroup) { m.Common.ReleaseLock.Retry.RequestId = ulid.ULID{}.String() },
	} {
		m := releaseGroup()
		change(m)
		if _, err := Open(m); err == nil {
			t.Errorf("%s: got no error, want one", name)
		}
	}
}

// Every call of a group that Open accepts can be read, and forwarded to another server.
func FuzzOpen(f *testing.F) {
	seed, _ := proto.Marshal(releaseGroup())
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		m := &apiv1.CallGroup{}
		if proto.Unmarshal(b, m) != nil {
			return
		}
		g, err := Open(m)
		for i := 0; err == nil && i < g.Len(); i++ {
			if _, err := proto.Marshal(g.Call(i)); err != nil {
				t.Errorf("call %d of %v: %v", i, m, err)
			}
		}
	})
}

// A write joins only a group of writes that keeps the check for late attempts on.
func TestMatches_KnownIndex(t *testing.T) {
	write := func(index uint64) any { return &apiv1.PlaceRequest{Retry: &apiv1.Retry{KnownIndex: index}} }
	for first, want := range map[any]bool{&apiv1.LookupRequest{}: false, write(0): false, write(3): true} {
		b := NewBuilder(Span, first, false, 1)
		if got := b.Matches(write(7)); got != want {
			t.Errorf("after %v: Matches = %t, want %t", first, got, want)
		}
	}
}
