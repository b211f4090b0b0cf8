package storage

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// encodeEntries encodes entries as the payload of a journal record.
func encodeEntries(logs []*raft.Log) []byte {
	b := make([]byte, 0, entriesBytes(logs))
	for _, l := range logs {
		appended := int64(0)
		if !l.AppendedAt.IsZero() {
			appended = l.AppendedAt.UnixNano()
		}
		b = binary.LittleEndian.AppendUint64(b, l.Index)
		b = binary.LittleEndian.AppendUint64(b, l.Term)
		b = binary.LittleEndian.AppendUint64(b, uint64(appended))
		b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Data)))
		b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Extensions)))
		b = append(b, byte(l.Type))
		b = append(append(b, l.Data...), l.Extensions...)
	}
	return b
}

// entriesBytes returns the encoded size of the entries.
func entriesBytes(logs []*raft.Log) (n int) {
	for _, l := range logs {
		n += entryBytes + len(l.Data) + len(l.Extensions)
	}
	return n
}

// entryBytes is the size of an entry's header: index, term, append time, two lengths and type.
const entryBytes = 8 + 8 + 8 + 4 + 4 + 1

func decodeEntries(b []byte) (logs []*raft.Log, ok bool) {
	for len(b) > 0 {
		if len(b) < entryBytes {
			return nil, false
		}
		l := &raft.Log{Index: binary.LittleEndian.Uint64(b), Term: binary.LittleEndian.Uint64(b[8:]), Type: raft.LogType(b[32])}
		if at := int64(binary.LittleEndian.Uint64(b[16:])); at != 0 {
			l.AppendedAt = time.Unix(0, at)
		}
		data, extra := uint64(binary.LittleEndian.Uint32(b[24:])), uint64(binary.LittleEndian.Uint32(b[28:]))
		b = b[entryBytes:]
		if data+extra > uint64(len(b)) {
			return nil, false
		}
		l.Data, l.Extensions, b = b[:data:data], b[data:data+extra:data+extra], b[data+extra:]
		logs = append(logs, l)
	}
	return logs, true
}
