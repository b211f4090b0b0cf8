package api_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

// rawCodec sends and receives bytes unchanged.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (rawCodec) Unmarshal(b mem.BufferSlice, v any) error {
	*v.(*[]byte) = b.Materialize()
	return nil
}

// unaryMethods returns the API's unary methods, in the order of berth.proto.
func unaryMethods() (list []protoreflect.MethodDescriptor) {
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for j := range methods.Len() {
			if m := methods.Get(j); !m.IsStreamingClient() && !m.IsStreamingServer() {
				list = append(list, m)
			}
		}
	}
	return list
}

// hasKnownReason reports whether an error has a known reason and the matching status code.
func hasKnownReason(err error) bool {
	r, _, _ := apiv1.ReasonOf(err)
	info, ok := r.Info()
	return ok && info.Code == status.Code(err) && r != apiv1.ReasonInternal
}

// FuzzRequests calls every unary method with arbitrary bytes. The server must keep running, and
// every error must have a reason.
func FuzzRequests(f *testing.F) {
	methods := unaryMethods()
	const id = "01JD3VXK5N8Y2T3B4C5D6E7F8G"
	for i, m := range methods {
		f.Add(byte(i), []byte{})
		f.Add(byte(i), []byte("\x0a\x01\xff"))
		for _, req := range []proto.Message{
			&apiv1.LookupRequest{Kind: "file", Key: "a", Level: apiv1.Level_LEADER},
			&apiv1.BatchLookupRequest{Identities: []*apiv1.Identity{{Kind: "file", Key: "a"}, {}}},
			&apiv1.PlaceRequest{Kind: "file", Key: "a", Retry: &apiv1.Retry{RequestId: id, Again: true, KnownIndex: 1 << 63}},
			&apiv1.BatchPlaceRequest{Identities: []*apiv1.Identity{{Kind: "file", Key: "b"}, {Kind: "cart"}}, Retry: &apiv1.Retry{RequestId: id}},
			&apiv1.RemoveRequest{Kind: "file", Key: "a", Epoch: 1 << 63, Wait: &durationpb.Duration{Seconds: -1, Nanos: 1 << 30}},
			&apiv1.ListRequest{Kind: "file", Phase: 3, PageSize: 1, PageToken: strings.Repeat("A", 38)},
			&apiv1.ListKindsRequest{PageSize: 1, PageToken: "file"},
			&apiv1.ListEventsRequest{Member: "m1", Types: []apiv1.Event_Type{apiv1.Event_MEMBER_JOINED, -1}, Limit: 1},
			&apiv1.ListKeptRequest{Kind: "file", PageSize: 1, PageToken: "ZmlsZS9h"}, &apiv1.PlaceRequest{Kind: "file", Key: "kept", Keep: true},
			&apiv1.ListAlarmsRequest{Kind: "file", PageToken: "AAAAAAAAAAFmaWxlL2E"}, &apiv1.ClearAlarmRequest{Kind: "file", Key: "a"},
			&apiv1.SetKindRequest{Name: "file", Strategy: "least-loaded", Attempts: 17, Retry: &apiv1.Retry{RequestId: id}},
			&apiv1.SetKindRequest{Name: "file", Strategy: "none"},
			&apiv1.DropJobRequest{Kind: "file", Key: "a", Token: "1-A"},
			&apiv1.ReportKindTableRequest{Kind: "file", Id: "1", Stamp: 1 << 63, LostWrites: true}, &apiv1.AcceptKindTableRequest{Kind: "file", Id: "\n"},
			&apiv1.PlaceRequest{Kind: "file", Key: "a", Near: &apiv1.Near{Member: "m1", Label: "zone", Value: "a"}},
			&apiv1.SetKindRequest{Name: "file", Settle: "on-place", Require: map[string]string{"zone": "a"}, MemberCapacity: proto.Uint32(1), ConfirmWithin: &durationpb.Duration{Nanos: -1}},
			&apiv1.MoveRequest{Kind: "file", Key: "a", To: "m1", Epoch: 1 << 63, Wait: &durationpb.Duration{}},
			&apiv1.DrainMemberRequest{Name: "m1", Off: true, Retry: &apiv1.Retry{RequestId: id}},
			&apiv1.ExpireMemberRequest{Name: "m2", Incarnations: []uint64{1, 1 << 63}, Wait: &durationpb.Duration{}},
			&apiv1.BlockRequest{Kind: "file", Key: "c", Reason: "r", By: "b", Lasts: &durationpb.Duration{Seconds: 1 << 40}},
			&apiv1.BlockRequest{Member: "m3", Retry: &apiv1.Retry{RequestId: id}},
			&apiv1.UnblockRequest{Member: "m3", Kind: "file"},
			&apiv1.ListBlocksRequest{PageSize: 1, PageToken: "bWEx"},
			&apiv1.RemoveServerRequest{Name: "s2"},
			&apiv1.TransferLeadershipRequest{To: "s1"},
		} {
			if req.ProtoReflect().Descriptor() == m.Input() {
				b, err := proto.Marshal(req)
				if err != nil {
					f.Fatal(err)
				}
				f.Add(byte(i), b)
			}
		}
	}
	_, conn := nodetest.StartFuzzServer(f)
	f.Fuzz(func(t *testing.T, method byte, request []byte) {
		m := methods[int(method)%len(methods)]
		name := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // a request may block forever
		defer cancel()
		var answer []byte
		err := conn.Invoke(ctx, name, request, &answer, grpc.ForceCodecV2(rawCodec{}))
		input, lookupErr := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
		output, outputErr := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
		if err := errors.Join(lookupErr, outputErr); err != nil {
			t.Fatal(err)
		}
		in := input.New().Interface()
		switch badRequest := proto.Unmarshal(request, in) != nil; {
		case badRequest:
			if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonInvalidArgument {
				t.Errorf("%s with a malformed request: got %v, want INVALID_ARGUMENT", name, err)
			}
		case err == nil:
			if err := proto.Unmarshal(answer, output.New().Interface()); err != nil {
				t.Errorf("%s: malformed response: %v", name, err)
			}
		case !hasKnownReason(err):
			t.Errorf("%s %v: %v has no reason", name, in, err)
		}
	})
}

// FuzzSession sends arbitrary messages on the stream of a member that has joined.
func FuzzSession(f *testing.F) {
	for _, m := range []*apiv1.FromMember{
		{}, {Message: &apiv1.FromMember_Keepalive{Keepalive: &apiv1.Keepalive{Nonce: 1}}},
		{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: []*apiv1.Held{{Kind: "file", Key: "a", Epoch: 1}}}}},
		{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: []*apiv1.Held{{Kind: "file", Key: "a", Epoch: 1}}}}},
		{Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: []*apiv1.Failure{{Held: &apiv1.Held{Kind: "file", Key: "a", Epoch: 1}, Reason: "x"}, {}}}}},
		{Message: &apiv1.FromMember_Drain{Drain: &apiv1.Drain{}}}, {Message: &apiv1.FromMember_Leave{Leave: &apiv1.Leave{}}},
		{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: 1}}}, {Message: &apiv1.FromMember_Join{Join: &apiv1.Join{}}},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, false)
		f.Add(b, true)
	}
	_, conn := nodetest.StartFuzzServer(f)
	hello, err := proto.Marshal(&apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m2", Address: "m2:1", Kinds: []string{"cart"}}}}})
	if err != nil {
		f.Fatal(err)
	}
	leave, err := proto.Marshal(&apiv1.FromMember{Message: &apiv1.FromMember_Leave{Leave: &apiv1.Leave{}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, message []byte, first bool) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // a request may block forever
		defer cancel()
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, apiv1.Members_Session_FullMethodName, grpc.ForceCodecV2(rawCodec{}))
		if err != nil {
			t.Fatal(err)
		}
		if !first {
			_ = stream.SendMsg(hello)
		}
		_ = stream.SendMsg(message)
		_ = stream.SendMsg(leave)
		_ = stream.CloseSend()
		for err == nil {
			var answer []byte
			if err = stream.RecvMsg(&answer); err == nil {
				err = proto.Unmarshal(answer, &apiv1.ToMember{})
			}
		}
		badMessage := proto.Unmarshal(message, &apiv1.FromMember{}) != nil
		if errors.Is(err, io.EOF) || hasKnownReason(err) || badMessage && status.Code(err) == codes.Internal {
			return
		}
		t.Errorf("%q: %v has no reason", message, err)
	})
}
