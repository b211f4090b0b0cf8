package snapshot

import "io"

// Header identifies the state in a snapshot.
type Header struct {
	// Seed is [Cluster.Seed]. It is random for a new cluster and a restore keeps it, so it is the same
	// in all snapshots that descend from one cluster.
	Seed       uint64
	Generation uint16
	Index      uint64
	// LongestLease is the larger of [Cluster.MaxMemberTTL] and [Cluster.MaxReadLease], in nanoseconds.
	LongestLease uint64
}

// Header returns the header that a snapshot of v has.
func (v *View) Header() Header {
	c := v.Cluster
	return Header{Seed: c.Seed, Generation: c.Generation, Index: v.Index, LongestLease: max(c.MaxMemberTTL, c.MaxReadLease)}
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
	return d.e.v.Header(), nil
}
