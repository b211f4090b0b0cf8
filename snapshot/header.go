package snapshot

import "io"

// Header identifies the state in a snapshot.
type Header struct {
	Generation uint16
	Index      uint64
}

// DecodeHeader reads only the start of a snapshot, so the rest may be corrupt. Its errors are those
// of [Decode].
func DecodeHeader(r io.Reader) (Header, error) {
	f, err := newFrameReader(r)
	if err != nil {
		return Header{}, err
	}
	defer f.close()
	d := decoder{f: f, e: NewEditor(Empty())}
	if err := d.decodeHeader(); err != nil {
		return Header{}, err
	}
	return Header{Generation: d.e.v.Cluster.Generation, Index: d.e.v.Index}, nil
}
