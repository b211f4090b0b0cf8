package placement

import "fmt"

// An Epoch is a fencing token. Epochs increase strictly over the lifetime of a cluster and are
// never reused, even after a disaster recovery that reuses log indexes. Zero is not a valid epoch.
//
// From the most significant bit, an epoch holds the recovery generation (16 bits), the log index of
// the command that created it, relative to the generation's base (36 bits), and the command's
// position in its log entry (12 bits). When a generation's indexes are exhausted, the state machine
// starts the next generation automatically.
type Epoch uint64

// Widths of the parts of an Epoch.
const (
	epochPlaceBits = 12
	epochIndexBits = 36

	// BatchCommandsMax is the maximum number of commands in one log entry: the number of positions
	// that an epoch can distinguish.
	BatchCommandsMax = 1 << epochPlaceBits
	// GenerationIndexes is the number of log indexes in one recovery generation.
	GenerationIndexes = uint64(1) << epochIndexBits

	// TestGeneration is the generation of a test's cluster whose epochs are as large as after a restore. It is no sign
	// of a restore: it exceeds each generation that the clock selects.
	TestGeneration = 32_000
)

// MakeEpoch builds an epoch from its parts. It panics if offset or place is out of range, because
// an epoch that wrapped would be a decreasing fencing token. The state machine keeps both in range.
func MakeEpoch(generation uint16, offset uint64, place int) Epoch {
	if offset >= GenerationIndexes || place < 0 || place >= BatchCommandsMax {
		panic(fmt.Sprintf("placement: epoch offset %d, place %d out of range", offset, place))
	}
	return Epoch(uint64(generation)<<(epochIndexBits+epochPlaceBits) | offset<<epochPlaceBits | uint64(place))
}

// Generation returns the recovery generation in which the epoch was created.
func (e Epoch) Generation() uint16 { return uint16(e >> (epochIndexBits + epochPlaceBits)) }

// Offset returns the log index that created the epoch, relative to the base of its generation. The
// base of the first generation is zero.
func (e Epoch) Offset() uint64 { return uint64(e) >> epochPlaceBits & (GenerationIndexes - 1) }

// Place returns the position, in its log entry, of the command that created the epoch.
func (e Epoch) Place() int { return int(e & (BatchCommandsMax - 1)) }
