package api_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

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
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		nodetest.PlaceAll(t, client, nodetest.Files(1, 2))
		conn := nodetest.DialStrict(t, c, c.Servers[0])
		defer conn.Close()
		failures := 0
		nodetest.EachMethod(func(method protoreflect.MethodDescriptor) {
			for _, text := range []string{"a\u202eb", strings.Repeat("\u202e", placement.KeyBytesMax/3), strings.Repeat("é\u202e", 4000)} {
				req := dynamicpb.NewMessage(method.Input())
				for name, valid := range map[protoreflect.Name]string{"kind": "file", "key": "1", "name": "n", "holder": "me"} {
					if field := method.Input().Fields().ByName(name); field != nil {
						req.Set(field, protoreflect.ValueOfString(valid))
					}
				}
				eachStringField(req, text, func(field protoreflect.FieldDescriptor) {
					_, err := nodetest.InvokeAny(conn, method, req)
					if err == nil {
						return
					}
					failures++
					if reason, _, _ := apiv1.ReasonOf(err); reason == "" || strings.Contains(err.Error(), "\u202e") {
						t.Errorf("%s with %d bytes in %s: got %.200q, want a reason and no direction character", method.Name(), len(text), field.FullName(), err)
					}
				})
			}
		})
		if failures < 200 {
			t.Errorf("only %d requests failed, want at least 200", failures)
		}
	})
}

// The largest error: every attempt fails with a long reason, for the longest names.
func TestErrors_AllCandidatesFail(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		kind := strings.Repeat("k", placement.KindBytesMax)
		fails := lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error { return errors.New(strings.Repeat("é", 300)) }}
		for i := range placement.AttemptsMax {
			m, err := client.Join(t.Context(), lookupclient.MemberConfig{
				Name: placement.MemberID(fmt.Sprintf("%064d", i)), Address: "a:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{kind: fails},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
		}
		conn := nodetest.DialStrict(t, c, c.Servers[0])
		defer conn.Close()
		if _, err := apiv1.NewKindsClient(conn).SetKind(t.Context(), &apiv1.SetKindRequest{Name: kind, Attempts: placement.AttemptsMax}); err != nil {
			t.Fatal(err)
		}
		api, key := apiv1.NewPlacementsClient(conn), strings.Repeat("é", placement.KeyBytesMax/2-2)
		_, err := api.Place(t.Context(), &apiv1.PlaceRequest{Kind: kind, Key: key})
		if reason, data, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonNoEligibleMember || data["key"] != key || len(data) != 3+placement.AttemptsMax {
			t.Errorf("Place: got %v with %d entries of metadata, want NO_ELIGIBLE_MEMBER with the key and each attempt", err, len(data))
		}
		const items = 20
		req := &apiv1.BatchPlaceRequest{}
		for i := range items {
			req.Identities = append(req.Identities, &apiv1.Identity{Kind: kind, Key: fmt.Sprint(key, i)})
		}
		resp, err := api.BatchPlace(t.Context(), req)
		if err != nil || resp.Results[items-1].Error.GetReason() != string(apiv1.ReasonNoEligibleMember) {
			t.Fatalf("BatchPlace: got %v, %v, want NO_ELIGIBLE_MEMBER for each item", resp, err)
		}
		if size := proto.Size(resp) * lookupclient.BatchMax / items; size > 4<<20 {
			t.Errorf("the response to a full batch would have %d bytes, want at most 4 MiB", size)
		}
	})
}
