package apijson

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient/apiv1"
)

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// randomValue returns a value for a field. empty is a new value of its type.
func randomValue(r *rand.Rand, empty protoreflect.Value) protoreflect.Value {
	bits := pick(r, 0, 1, math.MaxUint64, r.Uint64())
	text := pick(r, "", "cart", "[", "a \"b\"\\{", "<é&\u2028\ufffd😀>", "\x00\b\f\n\r\t\x1f\x7f", string(rune(r.IntN(256))))
	switch v := empty.Interface().(type) {
	case protoreflect.Message:
		fill(r, v)
		return empty
	case protoreflect.EnumNumber:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(r.IntN(12) - 1))
	case string:
		return protoreflect.ValueOf(text)
	case []byte:
		return protoreflect.ValueOf([]byte(text))
	case bool:
		return protoreflect.ValueOf(bits != 0)
	case int32:
		return protoreflect.ValueOf(int32(bits))
	case uint32:
		return protoreflect.ValueOf(uint32(bits))
	case int64:
		return protoreflect.ValueOf(int64(bits))
	case uint64:
		return protoreflect.ValueOf(bits)
	}
	return protoreflect.ValueOf(pick(r, math.Float64frombits(bits), r.Float64(), 1e-7, 1e21, math.Inf(1), math.Inf(-1)))
}

// fill sets about half of the fields of m.
func fill(r *rand.Rand, m protoreflect.Message) {
	nanos := pick(r, 0, 1e8, 12e6, 5e3, r.Int64N(1e9))
	switch known := m.Interface().(type) {
	case *timestamppb.Timestamp:
		proto.Merge(known, timestamppb.New(time.Unix(pick(r, 0, -1e9, r.Int64N(1<<37)), nanos)))
		return
	case *durationpb.Duration:
		proto.Merge(known, durationpb.New(time.Duration(nanos*pick[int64](r, 1, -1000))))
		return
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch field := fields.Get(i); {
		case r.IntN(2) == 0:
		case field.IsList():
			list := m.Mutable(field).List()
			for range r.IntN(3) {
				list.Append(randomValue(r, list.NewElement()))
			}
		case field.IsMap():
			entries := m.Mutable(field).Map()
			for range r.IntN(4) {
				entries.Set(randomValue(r, field.MapKey().Default()).MapKey(), randomValue(r, entries.NewValue()))
			}
		default:
			m.Set(field, randomValue(r, m.NewField(field)))
		}
	}
}

func checkLikeProtojson(t *testing.T, m proto.Message) {
	t.Helper()
	var want bytes.Buffer
	text, wantErr := protojson.Marshal(m)
	if wantErr == nil {
		wantErr = json.Compact(&want, text)
	}
	got, err := Options{}.Append(nil, m)
	if (err == nil) != (wantErr == nil) || (err == nil && string(got) != want.String()) {
		t.Fatalf("%T:\ngot  %s, %v\nwant %s, %v", m, got, err, &want, wantErr)
	}
}

func TestAppend_EveryMessage(t *testing.T) {
	r := rand.New(rand.NewPCG(testseed.Get(t), 0))
	messages := apiv1.File_lookupclient_apiv1_berth_proto.Messages()
	for i := range messages.Len() {
		typ, err := protoregistry.GlobalTypes.FindMessageByName(messages.Get(i).FullName())
		if err != nil {
			t.Fatal(err)
		}
		checkLikeProtojson(t, typ.Zero().Interface())
		for range 30 {
			m := typ.New()
			fill(r, m)
			checkLikeProtojson(t, m.Interface())
		}
	}
}

func TestAppend_Errors(t *testing.T) {
	checkLikeProtojson(t, apiv1.Status(apiv1.ReasonOverloaded, "busy", map[string]string{"b": "1", "a": "2"}, time.Second).Proto())
	checkLikeProtojson(t, &apiv1.Event{Key: "\xff"})
	checkLikeProtojson(t, &apiv1.Event{Time: &timestamppb.Timestamp{Nanos: -1}})
	checkLikeProtojson(t, &apiv1.Error{RetryAfter: &durationpb.Duration{Seconds: math.MaxInt64}})
}
