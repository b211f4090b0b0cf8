package snapshot

import "fmt"

// CorruptError indicates that the input is not a snapshot, or differs from what was written.
type CorruptError struct {
	// Offset is the byte offset of the corrupt frame in the file.
	Offset int64
	// What describes the problem.
	What string
	// Err is the underlying error, if any.
	Err error
}

// Error returns the offset and the problem.
func (e *CorruptError) Error() string {
	s := fmt.Sprintf("snapshot is corrupt at byte %d: %s", e.Offset, e.What)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Unwrap returns the underlying error.
func (e *CorruptError) Unwrap() error { return e.Err }

// NewerFormatError indicates that a newer version wrote the snapshot, with a format number or
// content that this version does not support. [Decode] rejects such a snapshot, because skipping
// the unknown parts would lose state.
type NewerFormatError struct {
	// Format is the file's format number, and Known is the highest that this version can read.
	Format, Known uint16
	// What describes the unsupported content. It is empty if the format number is the problem.
	What string
}

// Error returns both format numbers, or the unsupported content.
func (e *NewerFormatError) Error() string {
	if e.What != "" {
		return "snapshot was written by a newer version: it has " + e.What + ", which this version does not support"
	}
	return fmt.Sprintf("snapshot has format %d, but this version only reads up to format %d", e.Format, e.Known)
}
