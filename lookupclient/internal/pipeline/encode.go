package pipeline

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
)

// callBytesMax is the size of the largest call that goes on a stream. Valid calls are smaller.
const callBytesMax = 8 << 10

// Field numbers in berth.proto.
const (
	batchCallsField = 1

	callIDField, callTimeoutField, callUntracedField = 1, 2, 3
	callLookupField, callPlaceField                  = 4, 5
	callAcquireField, callReleaseField               = 6, 7

	lookupKindField, lookupKeyField = 1, 2
)

// appendCall appends a call as an element of CallBatch.calls. It returns false if the request cannot
// be encoded or is too large.
//
// Each caller encodes its own call. That spreads the work, and keeps one bad request from failing
// its batch.
func appendCall(b []byte, id uint64, request any, o *Options) (_ []byte, ok bool) {
	b, call := beginMessage(b, batchCallsField)
	b = appendVarint(b, callIDField, id)
	b = appendVarint(b, callTimeoutField, uint64(max(1, o.Timeout.Microseconds())))
	if o.Untraced {
		b = appendVarint(b, callUntracedField, 1)
	}
	b, body := beginMessage(b, fieldOf(request))
	if r, _ := request.(*apiv1.LookupRequest); isPlainLookup(r) {
		b = appendString(appendString(b, lookupKindField, r.Kind), lookupKeyField, r.Key)
	} else if b, ok = appendMessage(b, request.(proto.Message)); !ok {
		return nil, false
	}
	if len(b)-call > callBytesMax {
		return nil, false
	}
	endMessage(b, body)
	endMessage(b, call)
	return b, true
}

func fieldOf(request any) protowire.Number {
	switch request.(type) {
	case *apiv1.LookupRequest:
		return callLookupField
	case *apiv1.PlaceRequest:
		return callPlaceField
	case *apiv1.AcquireLockRequest:
		return callAcquireField
	}
	return callReleaseField
}

// isPlainLookup reports whether r has only a kind and a key. This most frequent request is encoded
// without reflection, which would be a tenth of a lookup's cost.
func isPlainLookup(r *apiv1.LookupRequest) bool {
	return r != nil && r.Level == 0 && !r.Explain && r.MaxStaleness == nil && r.MinIndex == 0 &&
		utf8.ValidString(r.Kind) && utf8.ValidString(r.Key)
}

// beginMessage starts a field that holds a message, and returns where its content starts. It leaves
// two bytes for the length, which are enough for callBytesMax.
func beginMessage(b []byte, field protowire.Number) (_ []byte, start int) {
	b = append(protowire.AppendTag(b, field, protowire.BytesType), 0, 0)
	return b, len(b)
}

// endMessage writes the length of the message that goes from start to the end of b.
func endMessage(b []byte, start int) {
	size := len(b) - start
	b[start-2], b[start-1] = byte(size)|0x80, byte(size>>7)
}

func appendVarint(b []byte, field protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

func appendString(b []byte, field protowire.Number, s string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), s)
}

func appendMessage(b []byte, m proto.Message) (_ []byte, ok bool) {
	b, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	return b, err == nil
}
