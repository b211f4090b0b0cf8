package api_test

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// The error for an invalid request names the rule that it breaks.
func TestBadInput_Requests(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		s := c.Leader(nil)
		conn := c.Dial("client", s)
		api, cluster := apiv1.NewPlacementsClient(conn), apiv1.NewClusterClient(conn)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		many := make([]*apiv1.Identity, 1001)
		for i := range many {
			many[i] = &apiv1.Identity{Kind: "file", Key: fmt.Sprint(i)}
		}
		placed, err := api.Place(ctx, &apiv1.PlaceRequest{Kind: "file", Key: "a"})
		if err != nil {
			t.Fatal(err)
		}
		lookup := func(kind, key string) func() error {
			return func() error {
				_, err := api.Lookup(ctx, &apiv1.LookupRequest{Kind: kind, Key: key})
				return err
			}
		}
		place := func(kind, key string, r *apiv1.Retry) func() error {
			return func() error {
				_, err := api.Place(ctx, &apiv1.PlaceRequest{Kind: kind, Key: key, Retry: r})
				return err
			}
		}
		remove := func(r *apiv1.RemoveRequest) func() error {
			return func() error {
				_, err := api.Remove(ctx, r)
				return err
			}
		}
		list := func(r *apiv1.ListRequest) func() error {
			return func() error {
				_, err := api.List(ctx, r)
				return err
			}
		}
		members, blocks, kinds := apiv1.NewMembersClient(conn), apiv1.NewBlocksClient(conn), apiv1.NewKindsClient(conn)
		move := func(r *apiv1.MoveRequest) func() error {
			return func() error {
				_, err := api.Move(ctx, r)
				return err
			}
		}
		block := func(r *apiv1.BlockRequest) func() error {
			return func() error {
				_, err := blocks.Block(ctx, r)
				return err
			}
		}
		kind := func(r *apiv1.SetKindRequest) func() error {
			return func() error {
				_, err := kinds.SetKind(ctx, r)
				return err
			}
		}
		const id = "01JD3VXK5N8Y2T3B4C5D6E7F8G"
		if err := place("file", "used", &apiv1.Retry{RequestId: id})(); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			name   string
			call   func() error
			reason apiv1.Reason
			text   string
		}{
			{"1001 lookups", func() error { _, err := api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Identities: many}); return err }, apiv1.ReasonInvalidArgument, "1001 identities, at most 1000"},
			{"1001 placements", func() error { _, err := api.BatchPlace(ctx, &apiv1.BatchPlaceRequest{Identities: many}); return err }, apiv1.ReasonInvalidArgument, "1001 identities, at most 1000"},
			{"no kind", lookup("", "a"), apiv1.ReasonInvalidArgument, "the kind is empty"},
			{"no key", lookup("file", ""), apiv1.ReasonInvalidArgument, "the key is empty"},
			{"long kind", lookup(strings.Repeat("k", 65), "a"), apiv1.ReasonInvalidArgument, "the kind has 65 bytes, at most 64"},
			{"bad kind", place("a b", "a", nil), apiv1.ReasonInvalidArgument, "the kind has ' ' at byte 1"},
			{"kind with a slash", place("a/b", "a", nil), apiv1.ReasonInvalidArgument, "the kind has '/' at byte 1"},
			{"non-ASCII kind", place("ключ", "a", nil), apiv1.ReasonInvalidArgument, "at byte 0"},
			{"long key", place("file", strings.Repeat("k", 513), nil), apiv1.ReasonInvalidArgument, "the key has 513 bytes, at most 512"},
			{"NUL in the key", place("file", "a\x00", nil), apiv1.ReasonInvalidArgument, "the control character U+0000 at byte 1"},
			{"newline in the key", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a\n"}), apiv1.ReasonInvalidArgument, "the control character U+000A at byte 1"},
			{"level", func() error {
				_, err := api.Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: "a", Level: 9})
				return err
			}, apiv1.ReasonInvalidArgument, "level 9"},
			{"level of a batch", func() error { _, err := api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Level: -1}); return err }, apiv1.ReasonInvalidArgument, "level -1"},
			{"unknown kind", place("cart", "1", nil), apiv1.ReasonNoEligibleMember, "none of the 1 members hosts the kind cart"},
			{"epoch", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a", Epoch: placed.Placement.Epoch + 1}), apiv1.ReasonEpochMismatch, fmt.Sprint("under epoch ", placed.Placement.Epoch)},
			{"largest epoch", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a", Epoch: math.MaxUint64}), apiv1.ReasonEpochMismatch, fmt.Sprint("under epoch ", placed.Placement.Epoch)},
			{"long wait", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a", Wait: durationpb.New(10*time.Second + 1)}), apiv1.ReasonInvalidArgument, "0 to 10s"},
			{"maximum wait", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a", Wait: &durationpb.Duration{Seconds: math.MaxInt64, Nanos: math.MaxInt32}}), apiv1.ReasonInvalidArgument, "0 to 10s"},
			{"minimum wait", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a", Wait: &durationpb.Duration{Seconds: math.MinInt64}}), apiv1.ReasonInvalidArgument, "0 to 10s"},
			{"phase", list(&apiv1.ListRequest{Phase: 9}), apiv1.ReasonInvalidArgument, "phase 9"},
			{"page token", list(&apiv1.ListRequest{PageToken: "nonsense"}), apiv1.ReasonInvalidArgument, "page token"},
			{"page token of a list that is not kept", list(&apiv1.ListRequest{PageToken: strings.Repeat("A", 38)}), apiv1.ReasonIndexCompacted, "restart from the first page"},
			{"long page token", list(&apiv1.ListRequest{PageToken: strings.Repeat("A", 1<<20)}), apiv1.ReasonInvalidArgument, "page token"},
			{"request id", place("file", "b", &apiv1.Retry{RequestId: "x"}), apiv1.ReasonInvalidArgument, "nonzero ULID"},
			{"request id with an invalid letter", place("file", "b", &apiv1.Retry{RequestId: "01JD3VXK5N8Y2T3B4C5D6E7F8U"}), apiv1.ReasonInvalidArgument, "nonzero ULID"},
			{"request id that is too large", place("file", "b", &apiv1.Retry{RequestId: "8ZZZZZZZZZZZZZZZZZZZZZZZZZ"}), apiv1.ReasonInvalidArgument, "nonzero ULID"},
			{"request id of zeros", place("file", "b", &apiv1.Retry{RequestId: strings.Repeat("0", 26)}), apiv1.ReasonInvalidArgument, "nonzero ULID"},
			{"reused request id", remove(&apiv1.RemoveRequest{Kind: "file", Key: "a", Retry: &apiv1.Retry{RequestId: id}}), apiv1.ReasonInvalidArgument, "already used"},
			{"maximum known index", place("file", "b", &apiv1.Retry{RequestId: "01JD3VXK5N8Y2T3B4C5D6E7F8H", Again: true, KnownIndex: math.MaxUint64}), apiv1.ReasonInvalidArgument, "known index"},
			{"move to an unknown member", move(&apiv1.MoveRequest{Kind: "file", Key: "a", To: "nobody"}), apiv1.ReasonMemberUnknown, `unknown member "nobody"`},
			{"move to an invalid name", move(&apiv1.MoveRequest{Kind: "file", Key: "a", To: "\x00"}), apiv1.ReasonInvalidArgument, "name: "},
			{"move of an absent identity", move(&apiv1.MoveRequest{Kind: "file", Key: "none", To: "m1"}), apiv1.ReasonNotPlaced, "is not placed"},
			{"move of another epoch", move(&apiv1.MoveRequest{Kind: "file", Key: "a", To: "m1", Epoch: math.MaxUint64}), apiv1.ReasonEpochMismatch, fmt.Sprint("under epoch ", placed.Placement.Epoch)},
			{"move with a long wait", move(&apiv1.MoveRequest{Kind: "file", Key: "a", To: "m1", Wait: durationpb.New(time.Minute)}), apiv1.ReasonInvalidArgument, "0 to 10s"},
			{"drain of an invalid name", func() error { _, err := members.DrainMember(ctx, &apiv1.DrainMemberRequest{Name: "a/b"}); return err }, apiv1.ReasonInvalidArgument, "'/' at byte 1"},
			{"drain of an unknown member", func() error {
				_, err := members.DrainMember(ctx, &apiv1.DrainMemberRequest{Name: "nobody"})
				return err
			}, apiv1.ReasonMemberUnknown, `unknown member "nobody"`},
			{"expiry of an unknown member", func() error {
				_, err := members.ExpireMember(ctx, &apiv1.ExpireMemberRequest{Name: "nobody"})
				return err
			}, apiv1.ReasonMemberUnknown, `unknown member "nobody"`},
			{"expiry of many", func() error {
				_, err := members.ExpireMember(ctx, &apiv1.ExpireMemberRequest{Name: "m1", Incarnations: make([]uint64, 1001)})
				return err
			}, apiv1.ReasonInvalidArgument, "1001 incarnations, at most 1000"},
			{"block without a subject", block(&apiv1.BlockRequest{}), apiv1.ReasonInvalidArgument, "neither a member nor an identity"},
			{"block of two things", block(&apiv1.BlockRequest{Member: "m1", Kind: "file", Key: "a"}), apiv1.ReasonInvalidArgument, "both a member and an identity"},
			{"block with a long reason", block(&apiv1.BlockRequest{Member: "m9", Reason: strings.Repeat("r", 256)}), apiv1.ReasonInvalidArgument, "block reason: 256 bytes"},
			{"block by a control character", block(&apiv1.BlockRequest{Member: "m9", By: "a\x1b[2J"}), apiv1.ReasonInvalidArgument, "block author (by): "},
			{"block for no time", block(&apiv1.BlockRequest{Member: "m9", Lasts: durationpb.New(0)}), apiv1.ReasonInvalidArgument, "lasts 0s"},
			{"block with the maximum duration", block(&apiv1.BlockRequest{Member: "m9", Lasts: &durationpb.Duration{Seconds: math.MaxInt64}}), apiv1.ReasonInvalidArgument, "lasts "},
			{"unblock without a key", func() error { _, err := blocks.Unblock(ctx, &apiv1.UnblockRequest{Kind: "file"}); return err }, apiv1.ReasonInvalidArgument, "the key is empty"},
			{"page of blocks", func() error { _, err := blocks.ListBlocks(ctx, &apiv1.ListBlocksRequest{PageToken: "%"}); return err }, apiv1.ReasonInvalidArgument, "page token"},
			{"kind with no such mode", kind(&apiv1.SetKindRequest{Name: "file", Settle: "\x00"}), apiv1.ReasonInvalidArgument, "on-confirm or on-place"},
			{"kind with many labels", kind(&apiv1.SetKindRequest{Name: "file", Require: map[string]string{"a": "", "b": "", "c": "", "d": "", "e": ""}}), apiv1.ReasonInvalidArgument, "5 labels, at most 4"},
			{"kind with a label and none", kind(&apiv1.SetKindRequest{Name: "file", Require: map[string]string{"a": ""}, NoRequire: true}), apiv1.ReasonInvalidArgument, "given and unset"},
			{"kind with a short time", kind(&apiv1.SetKindRequest{Name: "file", ConfirmWithin: durationpb.New(time.Microsecond)}), apiv1.ReasonInvalidArgument, "whole milliseconds"},
			{"kind with a long time", kind(&apiv1.SetKindRequest{Name: "file", ConfirmWithin: &durationpb.Duration{Seconds: math.MaxInt64}}), apiv1.ReasonInvalidArgument, "confirm within"},
			{"no such server", func() error {
				_, err := cluster.RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: "\x00"})
				return err
			}, apiv1.ReasonInvalidArgument, "there is no server"},
			{"no such voter", func() error {
				_, err := cluster.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: "x"})
				return err
			}, apiv1.ReasonInvalidArgument, `"x" must be another voter`},
		} {
			err := tt.call()
			if r, _, _ := apiv1.ReasonOf(err); r != tt.reason || !strings.Contains(status.Convert(err).Message(), tt.text) {
				t.Errorf("%s: %v, want %s and %q", tt.name, err, tt.reason, tt.text)
			}
		}
		// The last part of a token is the cursor. A forged cursor can only repeat or skip items.
		for _, cursor := range []uint64{0, 1, math.MaxUint64, 1 << 63, 0xdeadbeef} {
			first, err := api.List(ctx, &apiv1.ListRequest{PageSize: 1})
			if err != nil || first.NextPageToken == "" {
				t.Fatalf("list: got %v, %v, want a next page", first, err)
			}
			made := pageToken(t, first.NextPageToken, cursor)
			if resp, err := api.List(ctx, &apiv1.ListRequest{PageToken: made}); err != nil || len(resp.Placements) > 2 {
				t.Errorf("cursor %x: got %v, %v, want at most 2 placements", cursor, resp, err)
			}
		}
		// The rule is also in the metadata, for programs.
		_, data, _ := apiv1.ReasonOf(lookup("file", "")())
		if data["rule"] != "the key is empty" {
			t.Errorf("metadata %v, want the rule", data)
		}
		if r, _, err := client.Place(ctx, nodetest.File("b")); err != nil || r.Member != "m1" {
			t.Errorf("place: got %+v, %v, want the owner m1", r, err)
		}
		for what, method := range map[string]string{"a unary call": "Placements/Lookup", "a stream": "Members/Session"} {
			for size, want := range map[int]string{-1: "decode", 5 << 20: "at most 4194304 are allowed"} {
				r, _, _ := apiv1.ReasonOf(sendRaw(ctx, t, client, method, size))
				if err := sendRaw(ctx, t, client, method, size); r != apiv1.ReasonInvalidArgument || !strings.Contains(err.Error(), want) {
					t.Errorf("%s, a request of %d bytes (-1: nonsense): %v, want INVALID_ARGUMENT, %s", what, size, err, want)
				}
			}
		}
		// gRPC itself rejects a request of twice the limit.
		if _, err := apiv1.NewPlacementsClient(client.Conn()).Lookup(ctx, &apiv1.LookupRequest{Kind: "file", Key: strings.Repeat("x", 9<<20)}); !errors.Is(err, lookupclient.ErrInvalid) {
			t.Errorf("a request of 9 MiB: got %v, want ErrInvalid", err)
		}
	})
}

// sendRaw sends one message with size bytes in an unknown field, or a malformed message if size is
// -1. It returns the call's error.
func sendRaw(ctx context.Context, t *testing.T, client *lookupclient.Client, method string, size int) error {
	t.Helper()
	s, err := client.Conn().NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/berth.v1."+method, grpc.ForceCodecV2(rawCodec{}))
	if err != nil {
		return err
	}
	b := []byte{0xff}
	if size >= 0 {
		b = protowire.AppendBytes(protowire.AppendTag(nil, 1000, protowire.BytesType), make([]byte, size))
	}
	if err := errors.Join(s.SendMsg(b), s.CloseSend()); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	var answer []byte
	return s.RecvMsg(&answer)
}

// pageToken returns token with another cursor.
func pageToken(t *testing.T, token string, cursor uint64) string {
	t.Helper()
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) < 24 {
		t.Fatalf("token %q: got %v, want at least 24 bytes", token, err)
	}
	binary.BigEndian.PutUint64(b[16:], cursor)
	return base64.RawURLEncoding.EncodeToString(b)
}

// A member that breaks a rule loses its stream, and nothing else.
func TestBadInput_MemberStream(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		api := apiv1.NewMembersClient(c.Dial("client", c.Leader(nil)))
		join := func(m *apiv1.Member) *apiv1.FromMember {
			return &apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: m}}}
		}
		good := join(&apiv1.Member{Name: "m2", Address: "m2:1", Kinds: []string{"cart"}})
		held := make([]*apiv1.Held, 1001)
		for i := range held {
			held[i] = &apiv1.Held{Kind: "file", Key: fmt.Sprint(i), Epoch: 1}
		}
		confirm := func(h ...*apiv1.Held) *apiv1.FromMember {
			return &apiv1.FromMember{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: h}}}
		}
		cluster := c.Servers[0].Node.Cluster()
		for _, tt := range []struct {
			name     string
			messages []*apiv1.FromMember
			reason   apiv1.Reason
			text     string
		}{
			{"nothing", nil, apiv1.ReasonInvalidArgument, "no message received for 10s"},
			{"an empty message", []*apiv1.FromMember{{}}, apiv1.ReasonInvalidArgument, "must start with join or resume"},
			{"a keepalive", []*apiv1.FromMember{{Message: &apiv1.FromMember_Keepalive{Keepalive: &apiv1.Keepalive{}}}}, apiv1.ReasonInvalidArgument, "must start with join or resume"},
			{"no description", []*apiv1.FromMember{join(nil)}, apiv1.ReasonInvalidArgument, "name"},
			{"a bad name", []*apiv1.FromMember{join(&apiv1.Member{Name: "a b", Address: "x:1", Kinds: []string{"x"}})}, apiv1.ReasonInvalidArgument, "' ' at byte 1"},
			{"no kinds", []*apiv1.FromMember{join(&apiv1.Member{Name: "x", Address: "x:1"})}, apiv1.ReasonInvalidArgument, "kind"},
			{"a bad request id", []*apiv1.FromMember{{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Retry: &apiv1.Retry{RequestId: "x"}}}}}, apiv1.ReasonInvalidArgument, "nonzero ULID"},
			{"an unknown incarnation", []*apiv1.FromMember{{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: math.MaxUint64, Cluster: cluster}}}}, apiv1.ReasonMemberExpired, "the incarnation has ended"},
			{"incarnation 0", []*apiv1.FromMember{{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Cluster: cluster}}}}, apiv1.ReasonMemberExpired, "the incarnation has ended"},
			{"an incarnation without its cluster", []*apiv1.FromMember{{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: 1}}}}, apiv1.ReasonClusterMismatch, "belongs to cluster " + cluster},
			{"another cluster's incarnation", []*apiv1.FromMember{{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: 1, Cluster: "x"}}}}, apiv1.ReasonClusterMismatch, "belongs to cluster " + cluster},
			{"1001 confirmations", []*apiv1.FromMember{good, confirm(held...)}, apiv1.ReasonInvalidArgument, "1001 activations"},
			{"empty confirmation", []*apiv1.FromMember{good, confirm(nil)}, apiv1.ReasonInvalidArgument, "the kind is empty"},
			{"confirmation of epoch 0", []*apiv1.FromMember{good, confirm(&apiv1.Held{Kind: "file", Key: "a"})}, apiv1.ReasonInvalidArgument, "the epoch is zero"},
			{"empty failure", []*apiv1.FromMember{good, {Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: []*apiv1.Failure{{}}}}}}, apiv1.ReasonInvalidArgument, "the kind is empty"},
			{"1001 releases", []*apiv1.FromMember{good, {Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: held[:501], Crashed: make([]*apiv1.Failure, 500)}}}}, apiv1.ReasonInvalidArgument, "1001 activations"},
			{"empty crash", []*apiv1.FromMember{good, {Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Crashed: []*apiv1.Failure{{}}}}}}, apiv1.ReasonInvalidArgument, "the kind is empty"},
			{"1001 starts", []*apiv1.FromMember{good, {Message: &apiv1.FromMember_Starting{Starting: &apiv1.Starting{Held: held}}}}, apiv1.ReasonInvalidArgument, "1001 activations"},
			{"empty start", []*apiv1.FromMember{good, {Message: &apiv1.FromMember_Starting{Starting: &apiv1.Starting{Held: []*apiv1.Held{nil}}}}}, apiv1.ReasonInvalidArgument, "the kind is empty"},
			{"1001 failures", []*apiv1.FromMember{good, {Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: make([]*apiv1.Failure, 1001)}}}}, apiv1.ReasonInvalidArgument, "1001 failures"},
		} {
			call, cancel := context.WithCancel(ctx)
			stream, err := api.Session(call)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range tt.messages {
				if err := stream.Send(m); err != nil {
					t.Fatal(err)
				}
			}
			for err == nil {
				_, err = stream.Recv()
			}
			if r, _, _ := apiv1.ReasonOf(err); r != tt.reason || !strings.Contains(status.Convert(err).Message(), tt.text) {
				t.Errorf("%s: %v, want %s and %q", tt.name, err, tt.reason, tt.text)
			}
			cancel()
		}
		// Reports about other members' placements have no effect.
		p, _, err := client.Place(ctx, nodetest.File("a"))
		if err != nil {
			t.Fatal(err)
		}
		stream, err := api.Session(ctx)
		if err != nil {
			t.Fatal(err)
		}
		h := &apiv1.Held{Kind: "file", Key: "a", Epoch: uint64(p.Epoch)}
		future := &apiv1.Held{Kind: "file", Key: "a", Epoch: math.MaxUint64}
		crash := &apiv1.Failure{Held: h, Reason: "not mine"}
		for _, m := range []*apiv1.FromMember{
			good, {}, confirm(h), {Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: []*apiv1.Held{h}}}}, confirm(future),
			{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: []*apiv1.Held{future}}}},
			{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Crashed: []*apiv1.Failure{crash}}}},
			{Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: []*apiv1.Failure{crash, {Held: future, Reason: "from the future"}}}}},
		} {
			if err := stream.Send(m); err != nil {
				t.Fatal(err)
			}
		}
		for answers := 0; answers < 6; {
			m, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			if o := m.GetOutcome(); o != nil {
				answers++
				if o.Outcomes[0].Ok || o.Outcomes[0].Reason != string(apiv1.ReasonEpochMismatch) {
					t.Errorf("report about another member's placement: got %v, want EPOCH_MISMATCH", o)
				}
			}
		}
		if q, err := client.Lookup(ctx, nodetest.File("a")); err != nil || q.Epoch != p.Epoch || q.Member != "m1" {
			t.Errorf("afterwards: got %+v, %v, want the placement unchanged", q, err)
		}
		reportForeignFailure(ctx, t, c, stream)
	})
}

// reportForeignFailure reports, on a member's stream, that another member's activation has failed,
// and checks that this has no effect.
func reportForeignFailure(ctx context.Context, t *testing.T, c *raftnodetest.Cluster, stream grpc.BidiStreamingClient[apiv1.FromMember, apiv1.ToMember]) {
	t.Helper()
	api := apiv1.NewMembersClient(c.Dial("client", c.Leader(nil)))
	slow, err := api.Session(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := slow.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: "m3", Address: "m3:1", Kinds: []string{"slow"}}}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := slow.Recv(); err != nil {
		t.Fatal(err)
	}
	placements := apiv1.NewPlacementsClient(c.Dial("client", c.Leader(nil)))
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := placements.Place(short, &apiv1.PlaceRequest{Kind: "slow", Key: "1"}); err == nil {
		t.Fatal("settled without a confirmation")
	}
	look := func() *apiv1.Placement {
		resp, err := placements.Lookup(ctx, &apiv1.LookupRequest{Kind: "slow", Key: "1", Explain: true})
		if err != nil {
			t.Fatal(err)
		}
		return resp.Placement
	}
	before := look()
	h := &apiv1.Held{Kind: "slow", Key: "1", Epoch: before.Epoch}
	for _, m := range []*apiv1.FromMember{
		{Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: []*apiv1.Failure{{Held: h, Reason: "not mine"}}}}},
		{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: []*apiv1.Held{h}}}},
	} {
		if err := stream.Send(m); err != nil {
			t.Fatal(err)
		}
	}
	for answers := 0; answers < 2; {
		m, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if o := m.GetOutcome(); o != nil {
			answers++
			if o.Outcomes[0].Ok {
				t.Errorf("report about another member's placement: got %v, want a rejection", o)
			}
		}
	}
	if after := look(); before.Phase != apiv1.Placement_PENDING || after.Phase != before.Phase || after.Epoch != before.Epoch {
		t.Errorf("before: %v, after: %v, want the same pending placement", before, after)
	}
}
