package requestlimit

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/berth/berth/lookupclient/apiv1"
)

// eachList calls f with the path to every repeated field in m.
func eachList(m protoreflect.MessageDescriptor, parents []protoreflect.FieldDescriptor, f func([]protoreflect.FieldDescriptor)) {
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		path := append(parents[:len(parents):len(parents)], field)
		if field.Cardinality() == protoreflect.Repeated {
			f(path)
		}
		if field.Message() != nil {
			eachList(field.Message(), path, f)
		}
	}
}

func lengthDelimited(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

// encodeItems encodes a request with n items at path, of which at most distinct are different.
func encodeItems(path []protoreflect.FieldDescriptor, n, distinct int) (b []byte) {
	field := path[len(path)-1]
	if field.IsPacked() {
		b, n = lengthDelimited(field.Number(), bytes.Repeat([]byte{0x81, 1}, n)), 0
	}
	for i := range n {
		var value []byte
		switch name := fmt.Append(nil, i%distinct); {
		case field.IsMap():
			value = lengthDelimited(1, name)
		case field.Kind() == protoreflect.StringKind:
			value = name
		}
		b = append(b, lengthDelimited(field.Number(), value)...)
	}
	for i := len(path) - 2; i >= 0; i-- {
		b = lengthDelimited(path[i].Number(), b)
	}
	return b
}

// decodeRequest returns how many bytes the codec allocates for a request, and its rejection.
func decodeRequest(t *testing.T, m protoreflect.MessageDescriptor, b []byte) (uint64, error) {
	messageType, err := protoregistry.GlobalTypes.FindMessageByName(m.FullName())
	if err != nil {
		t.Fatal(err)
	}
	in := &inbound{message: messageType.New().Interface()}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := Codec().Unmarshal(mem.BufferSlice{mem.SliceBuffer(b)}, in); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc, in.rejection
}

// Every list of every request has a limit, which is checked before the items are decoded.
func TestCodec_ItemLimits(t *testing.T) {
	checked := map[protoreflect.FullName]bool{}
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	for i := range services.Len() {
		for k := range services.Get(i).Methods().Len() {
			request := services.Get(i).Methods().Get(k).Input()
			eachList(request, nil, func(path []protoreflect.FieldDescriptor) {
				name := path[len(path)-1].FullName()
				limit, ok := itemLimits[name]
				if !ok {
					if name != "berth.v1.WatchRequest.types" && name != "berth.v1.ListEventsRequest.types" {
						t.Errorf("%s has no limit", name)
					}
					return
				}
				checked[name] = true
				full, huge := encodeItems(path, limit.maxItems, limit.maxItems), encodeItems(path, 100_000, 100_000)
				for what, tt := range map[string]struct {
					request  []byte
					accepted bool
				}{
					"full":       {full, true},
					"one more":   {encodeItems(path, limit.maxItems+1, limit.maxItems+1), false},
					"duplicates": {encodeItems(path, 2*limit.maxItems, limit.maxItems), limit.distinct},
					"merged":     {bytes.Repeat(full, 2), limit.distinct},
					"huge":       {huge, false},
				} {
					allocated, err := decodeRequest(t, request, tt.request)
					if tt.accepted != (err == nil) || err != nil && reasonOf(err) != apiv1.ReasonInvalidArgument || allocated > 1<<20 {
						t.Errorf("%s, %s: %v, %d bytes allocated", name, what, err, allocated)
					}
				}
			})
		}
	}
	if len(checked) != len(itemLimits) {
		t.Errorf("only these of the %d limits are in use: %v", len(itemLimits), checked)
	}
}

func TestCodec_SizeLimit(t *testing.T) {
	request := &apiv1.LookupRequest{Key: string(make([]byte, RequestBytesMax))}
	b, err := proto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	allocated, err := decodeRequest(t, request.ProtoReflect().Descriptor(), b)
	if reasonOf(err) != apiv1.ReasonInvalidArgument || allocated > 1<<20 {
		t.Errorf("%v, %d bytes allocated", err, allocated)
	}
}

func TestCodec_PackedRuns(t *testing.T) {
	watch := (&apiv1.WatchRequest{}).ProtoReflect().Descriptor()
	run := lengthDelimited(watch.Fields().ByName("types").Number(), []byte{1})
	for runs, want := range map[int]apiv1.Reason{packedRunsMax: "", 10_000: apiv1.ReasonInvalidArgument} {
		if allocated, err := decodeRequest(t, watch, bytes.Repeat(run, runs)); reasonOf(err) != want || allocated > 1<<20 {
			t.Errorf("%d runs: %v, %d bytes allocated", runs, err, allocated)
		}
	}
}

func reasonOf(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}
