package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// strictConn connects with the default limits of gRPC in other languages: 8 KiB of metadata and,
// as in Go, 4 MiB a message. The caller closes it.
func strictConn(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+s.Node.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(c.Network.Host("client").Dial), grpc.WithMaxHeaderListSize(8<<10))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func proposeAll(t *testing.T, c *raftnodetest.Cluster, n int, body func(i int) fsm.Body) []fsm.Result {
	t.Helper()
	commands := make([][]byte, n)
	for i := range commands {
		var err error
		if commands[i], err = fsm.Encode(fsm.Command{Body: body(i)}); err != nil {
			t.Fatal(err)
		}
	}
	outcomes, err := c.Leader(nil).Node.Group().ProposeAll(t.Context(), commands)
	if err != nil {
		t.Fatal(err)
	}
	var results []fsm.Result
	for _, o := range outcomes {
		if o.Err != nil || !o.Result.Verdict.OK() {
			t.Fatal(o.Result.Verdict, o.Err)
		}
		results = append(results, o.Result)
	}
	return results
}

func eachMethod(f func(protoreflect.MethodDescriptor)) {
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	for i := range services.Len() {
		for k := range services.Get(i).Methods().Len() {
			f(services.Get(i).Methods().Get(k))
		}
	}
}

// invokeAny calls a method of any shape with one request, and returns its first response.
func invokeAny(conn *grpc.ClientConn, method protoreflect.MethodDescriptor, req proto.Message) (*dynamicpb.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name()))
	if err != nil {
		return nil, err
	}
	_ = stream.SendMsg(req) // RecvMsg returns the error
	resp := dynamicpb.NewMessage(method.Output())
	return resp, stream.RecvMsg(resp)
}

// Every method with a page size serves 1,000 items to a caller that wants more, then the rest.
func TestOversizedPage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	site(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		const n = 1001
		for batch := range slices.Chunk(files(0, n), 500) {
			if _, err := client.PlaceAllWith(t.Context(), batch, lookupclient.PlaceOptions{Keep: true}); err != nil {
				t.Fatal(err)
			}
		}
		name := func(i int) string { return fmt.Sprint("n", i) }
		proposeAll(t, c, n-1, func(i int) fsm.Body { // m1 and its kind already exist
			return &fsm.Join{Member: placement.Member{ID: placement.MemberID(name(i)), Address: "a:1", Kinds: []string{name(i)}}}
		})
		proposeAll(t, c, n, func(i int) fsm.Body {
			return &fsm.Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "other", Key: name(i)}}}
		})
		conn := strictConn(t, c, c.Servers[0])
		defer conn.Close()
		for i := range n {
			if _, err := apiv1.NewLocksClient(conn).AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: name(i), Holder: "me"}); err != nil {
				t.Fatal(err)
			}
		}
		paged := 0
		eachMethod(func(method protoreflect.MethodDescriptor) {
			in, out := method.Input().Fields(), method.Output().Fields()
			if in.ByName("page_size") == nil || method.Name() == "GetRebalancer" { // it has smaller pages
				return
			}
			paged++
			for _, size := range []uint32{n, math.MaxUint32} {
				req := dynamicpb.NewMessage(method.Input())
				req.Set(in.ByName("page_size"), protoreflect.ValueOfUint32(size))
				var pages []int
				for token := "-"; token != "" && len(pages) < 3; {
					resp, err := invokeAny(conn, method, req)
					if err != nil {
						t.Fatalf("%s: %v", method.Name(), err)
					}
					pages, token = append(pages, resp.Get(out.ByNumber(1)).List().Len()), resp.Get(out.ByName("next_page_token")).String()
					req.Set(in.ByName("page_token"), protoreflect.ValueOfString(token))
				}
				if !slices.Equal(pages, []int{1000, 1}) {
					t.Errorf("%s with page size %d: pages of %v", method.Name(), size, pages)
				}
			}
		})
		if paged < 6 {
			t.Errorf("only %d methods have a page size", paged)
		}
		if a := memoryWeb(t, c, c.Servers[0]).get("/v1/history/file/1?limit=99999999999"); at(a.ok(), "events", "0") == nil {
			t.Errorf("history: %s", a.body)
		}
	})
}

func TestListMembers_PagesFit(t *testing.T) {
	bubble(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		kinds := make([]string, placement.MemberKindsMax)
		for i := range kinds {
			kinds[i] = fmt.Sprintf("%064d", i)
		}
		const members = 70
		var want, got []uint64
		for _, r := range proposeAll(t, c, members, func(i int) fsm.Body { // several incarnations of each name
			return &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("m", i/8)), Address: "a:1", Kinds: kinds}}
		}) {
			want = append(want, uint64(r.Incarnation))
		}
		for ofOneName := range slices.Chunk(want, 8) {
			slices.Sort(ofOneName) // two entries in flight can commit in either order
		}
		conn := strictConn(t, c, c.Servers[0])
		defer conn.Close()
		api, pages := apiv1.NewMembersClient(conn), 0
		for req := (&apiv1.ListMembersRequest{PageSize: 1000}); pages == 0 || req.PageToken != ""; pages++ {
			resp, err := api.ListMembers(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range resp.Members {
				got = append(got, m.Incarnation)
			}
			req.PageToken = resp.NextPageToken
		}
		if pages != 2 || !slices.Equal(got, want) {
			t.Errorf("%d pages with %v, want 2 with %v", pages, got, want)
		}
		_, err := api.ListMembers(t.Context(), &apiv1.ListMembersRequest{PageToken: "m1"})
		if reason, _, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonInvalidArgument {
			t.Errorf("a made-up token: %v", err)
		}
	})
}

// eachStringField calls f once for each string field below m, with only that field set to text.
func eachStringField(m protoreflect.Message, text string, f func(protoreflect.FieldDescriptor)) {
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		value, before := protoreflect.ValueOfString(text), m.Get(field)
		switch isString := field.Kind() == protoreflect.StringKind; {
		case field.IsMap():
			key := value.MapKey()
			if field.MapValue().Kind() != protoreflect.StringKind {
				value = m.Mutable(field).Map().NewValue()
			}
			m.Mutable(field).Map().Set(key, value)
			f(field)
		case field.IsList() && isString:
			m.Mutable(field).List().Append(value)
			f(field)
		case field.IsList() && field.Message() != nil:
			eachStringField(m.Mutable(field).List().AppendMutable().Message(), text, f)
		case field.Message() != nil:
			eachStringField(m.Mutable(field).Message(), text, f)
		case isString:
			m.Set(field, value)
			f(field)
			m.Set(field, before)
			continue
		default:
			continue
		}
		m.Clear(field)
	}
}

// No string in any request makes an error too large, or gets a direction character into it.
func TestErrors_EveryStringField(t *testing.T) {
	site(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		place(t, client, files(1, 2))
		conn := strictConn(t, c, c.Servers[0])
		defer conn.Close()
		failures := 0
		eachMethod(func(method protoreflect.MethodDescriptor) {
			for _, text := range []string{"a\u202eb", strings.Repeat("\u202e", placement.KeyBytesMax/3), strings.Repeat("é\u202e", 4000)} {
				req := dynamicpb.NewMessage(method.Input())
				for name, valid := range map[protoreflect.Name]string{"kind": "file", "key": "1", "name": "n", "holder": "me"} {
					if field := method.Input().Fields().ByName(name); field != nil {
						req.Set(field, protoreflect.ValueOfString(valid))
					}
				}
				eachStringField(req, text, func(field protoreflect.FieldDescriptor) {
					_, err := invokeAny(conn, method, req)
					if err == nil {
						return
					}
					failures++
					if reason, _, _ := apiv1.ReasonOf(err); reason == "" || strings.Contains(err.Error(), "\u202e") {
						t.Errorf("%s with %d bytes in %s: %.200q", method.Name(), len(text), field.FullName(), err)
					}
				})
			}
		})
		if failures < 200 {
			t.Errorf("only %d requests failed", failures)
		}
	})
}

// The largest error: every attempt fails with a long reason, for the longest names.
func TestErrors_AllCandidatesFail(t *testing.T) {
	site(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		kind := strings.Repeat("k", placement.KindBytesMax)
		fails := lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error { return errors.New(strings.Repeat("é", 300)) }}
		for i := range placement.AttemptsMax {
			m, err := client.Join(t.Context(), lookupclient.MemberConfig{
				Name: placement.MemberID(fmt.Sprintf("%064d", i)), Address: "a:1", Now: virtualNow, Kinds: map[string]lookupclient.Kind{kind: fails},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
		}
		conn := strictConn(t, c, c.Servers[0])
		defer conn.Close()
		if _, err := apiv1.NewKindsClient(conn).SetKind(t.Context(), &apiv1.SetKindRequest{Name: kind, Attempts: placement.AttemptsMax}); err != nil {
			t.Fatal(err)
		}
		api, key := apiv1.NewPlacementsClient(conn), strings.Repeat("é", placement.KeyBytesMax/2-2)
		_, err := api.Place(t.Context(), &apiv1.PlaceRequest{Kind: kind, Key: key})
		if reason, data, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonNoEligibleMember || data["key"] != key || len(data) != 3+placement.AttemptsMax {
			t.Errorf("Place: %v with %d entries of metadata", err, len(data))
		}
		const items = 20
		req := &apiv1.BatchPlaceRequest{}
		for i := range items {
			req.Identities = append(req.Identities, &apiv1.Identity{Kind: kind, Key: fmt.Sprint(key, i)})
		}
		resp, err := api.BatchPlace(t.Context(), req)
		if err != nil || resp.Results[items-1].Error.GetReason() != string(apiv1.ReasonNoEligibleMember) {
			t.Fatalf("BatchPlace: %v, %v", resp, err)
		}
		if size := proto.Size(resp) * lookupclient.BatchMax / items; size > 4<<20 {
			t.Errorf("the response to a full batch would have %d bytes", size)
		}
	})
}
