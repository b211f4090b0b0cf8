package pastevents

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
)

// FileBytesMax exceeds the size of any file that [Store.Save] writes.
const FileBytesMax = 16 << 20

// fileMagic starts a file, and names its version. It changes if an older server would misread the file.
const fileMagic = "berth events 1\n"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// fileHeader is the second line of a file.
type fileHeader struct {
	Cluster string            `json:"cluster"`
	End     point             `json:"end"`
	Evicted [classCount]point `json:"evicted"`
	Gaps    []gap             `json:"gaps,omitempty"`
}

// Save writes the events of a cluster's server.
func (st *Store) Save(w io.Writer, cluster string) error {
	s, _ := st.copyState()
	header := fileHeader{Cluster: cluster, End: s.end, Gaps: s.gaps}
	for c, q := range s.queues {
		header.Evicted[c] = q.evicted
	}
	sum := crc32.New(castagnoli)
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10) // Flush returns the first error
	_, _ = out.WriteString(fileMagic)
	if err := json.NewEncoder(out).Encode(header); err != nil {
		return err
	}
	// Later events belong to an entry that is being applied, and would be repeated by its replay.
	for _, r := range s.recordsUpTo(s.end.Index) {
		_, _ = out.Write(protowire.AppendBytes(out.AvailableBuffer(), r.encoded))
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, err := w.Write(sum.Sum(nil))
	return err
}

// Load fills an empty store with what [Store.Save] wrote. After an error, it is still empty.
func (st *Store) Load(file []byte, cluster string) error {
	header, body, err := splitFile(file)
	if err != nil {
		return err
	}
	if header.Cluster != cluster {
		return fmt.Errorf("the events belong to cluster %.80q, not %s", header.Cluster, cluster)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.gaps = header.Gaps
	for c := range st.queues {
		st.queues[c].evicted = header.Evicted[c]
	}
	for len(body) > 0 {
		encoded, n := protowire.ConsumeBytes(body)
		e := &apiv1.Event{}
		if n < 0 || proto.Unmarshal(encoded, e) != nil {
			st.state = state{}
			return errors.New("an event is malformed")
		}
		st.addLocked(e, bytes.Clone(encoded)) // a slice would keep the whole file in memory
		body = body[n:]
	}
	st.advanceLocked(header.End)
	return nil
}

// splitFile verifies a file, and returns its header and its encoded events.
func splitFile(file []byte) (header fileHeader, body []byte, err error) {
	if !bytes.HasPrefix(file, []byte(fileMagic)) {
		return header, nil, fmt.Errorf("the file starts with %.20q, not %q: it is corrupt, or from a newer version", file, fileMagic)
	}
	end := len(file) - crc32.Size
	if end < len(fileMagic) || crc32.Checksum(file[:end], castagnoli) != binary.BigEndian.Uint32(file[end:]) {
		return header, nil, errors.New("the file is corrupt: its checksum does not match")
	}
	line, body, _ := bytes.Cut(file[len(fileMagic):end], []byte("\n"))
	if err := json.Unmarshal(line, &header); err != nil {
		return header, nil, fmt.Errorf("the header is malformed: %w", err)
	}
	return header, body, nil
}
