package watch

import (
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/consensus/events"
)

// Encoded is a message in wire format. The gRPC codec must send it unchanged.
type Encoded []byte

// encodedEventsMax is the size of the cache. It covers watchers that keep up with the log.
const encodedEventsMax = 4096

// encodedEventCache caches recent events in wire format, so that each is encoded once for all
// watchers.
type encodedEventCache struct {
	slots [encodedEventsMax]atomic.Pointer[encodedEvent]
}

// encodedEvent is the wire format of one ring event, with one part for each of its API types. A
// message is a concatenation of such parts.
type encodedEvent struct {
	ring  *events.Ring
	at    events.Reading
	parts [2][]byte
}

// get returns the encoding of event e at position at of ring. types must be the result of
// watchTypesOf.
func (w *encodedEventCache) get(ring *events.Ring, at events.Reading, e *events.Event, types [2]apiv1.Event_Type) *encodedEvent {
	slot := &w.slots[at%encodedEventsMax]
	if x := slot.Load(); x != nil && x.at == at && x.ring == ring {
		return x
	}
	x := &encodedEvent{ring: ring, at: at}
	for i, t := range types {
		if t != apiv1.Event_UNSPECIFIED {
			x.parts[i] = appendEvent(nil, watchMessage(e, t))
		}
	}
	slot.Store(x)
	return x
}

// Field numbers of WatchResponse.
const (
	fieldEvents  = 3
	fieldPartial = 4
	fieldMark    = 5
)

// appendEvent appends an event to an encoded WatchResponse.
func appendEvent(b []byte, e *apiv1.Event) []byte { return appendMessage(b, fieldEvents, e) }

func appendMessage(b []byte, field protowire.Number, m proto.Message) []byte {
	b = protowire.AppendTag(b, field, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(proto.Size(m)))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
	if err != nil {
		panic("watch: cannot encode a response: " + err.Error()) // unreachable: the state holds only valid UTF-8
	}
	return b
}

func appendPartial(b []byte) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, fieldPartial, protowire.VarintType), 1)
}
