package main

import (
	"encoding/binary"
	"fmt"
	"os"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/berth/berth/fsm/commandpb"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/snapshot"
)

// records describes a log or a snapshot.
type records struct {
	// Index is the last log index that it covers.
	Index uint64
	// Newest has every "Message" and "Message.field" that the format defines, with the index of the
	// newest log entry or the snapshot that holds one. It is zero for one that is absent.
	Newest map[string]uint64
}

var schemas = map[string]protoreflect.FileDescriptor{
	"log":      commandpb.File_fsm_commandpb_command_proto,
	"snapshot": snapshotMessage("Header").Descriptor().ParentFile(),
}

// newRecords returns the records of an empty log or snapshot.
func newRecords(format string) *records {
	r := &records{Newest: map[string]uint64{}}
	messages := schemas[format].Messages()
	for i := range messages.Len() {
		m := messages.Get(i)
		r.Newest[string(m.Name())] = 0
		for j := range m.Fields().Len() {
			r.Newest[fieldName(m.Fields().Get(j))] = 0
		}
	}
	return r
}

func fieldName(f protoreflect.FieldDescriptor) string {
	return fmt.Sprint(f.Parent().Name(), ".", f.Name())
}

func (r *records) add(b []byte, m proto.Message) {
	check(proto.Unmarshal(b, m))
	check(protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
		if m, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok {
			r.Newest[string(m.Descriptor().Name())] = r.Index
		}
		if f := p.Index(-1).Step.FieldDescriptor(); f != nil {
			r.Newest[fieldName(f)] = r.Index
		}
		return nil
	}))
}

func logRecords(dir string) *records {
	r := newRecords("log")
	check(raftnode.ReadLog(dir, func(e raftnode.LogEntry) error {
		if r.Index = e.Index; e.Command != nil {
			r.add(e.Command, &commandpb.Entry{})
		}
		return nil
	}))
	return r
}

// snapshotMessage finds a message by its name, because the generated package is internal.
func snapshotMessage(name protoreflect.Name) protoreflect.MessageType {
	return must(protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName("berth.snapshot.v1").Append(name)))
}

// payloads has the message of each type of frame.
var payloads = map[byte]protoreflect.Name{
	1: "Header", 2: "Kinds", 3: "Servers", 4: "Slots",
	5: "Results", 7: "Sessions", 8: "Locks", 9: "Blocks",
	10: "Moves", 12: "Timeline", 13: "Crashes", 50: "KeptIdentities", 60: "Alarms", 70: "Revocations",
}

// snapshotRecords reads the frames of a snapshot file, as snapshot/FORMAT.md defines them.
func snapshotRecords(path string) *records {
	const placements, end, magicBytes, headerBytes = 6, 255, 10, 16
	view := must(snapshot.Decode(must(os.Open(path))))
	r := newRecords("snapshot")
	r.Index = view.Index
	decoder := must(zstd.NewReader(nil))
	for b := must(os.ReadFile(path))[magicBytes:]; b[0] != end; {
		frame, compressed, size := b[0], b[1] == 1, headerBytes+binary.LittleEndian.Uint32(b[8:])
		payload := b[headerBytes:size]
		if b = b[size:]; compressed {
			payload = must(decoder.DecodeAll(payload, nil))
		}
		if name := payloads[frame]; name != "" {
			r.add(payload, snapshotMessage(name).New().Interface())
		} else if frame != placements {
			check(fmt.Errorf("%s: add frame type %d to payloads", path, frame))
		}
	}
	// Placements are not stored as protobuf.
	for _, phase := range []placement.Phase{placement.Pending, placement.Settled, placement.Tombstone} {
		r.Newest[phase.String()] = 0
	}
	for p := range view.Placements() {
		r.Newest[p.Entry.Phase.String()] = r.Index
	}
	return r
}
