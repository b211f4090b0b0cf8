package fsm

import (
	"time"

	"github.com/berth/berth/snapshot"
)

// If the same backup is restored twice, the second cluster must issue larger epochs than the first. But the
// two restores know nothing of each other, so only the wall clock can order them. The clock selects both the
// generation of the new epochs, and the first index within that generation.
const (
	// ClockAgeMax is the largest age that [ClockGeneration] accepts: 40 years. Its generation is
	// 29,221, which leaves room below [GenerationMaxSQL].
	ClockAgeMax = 14_610 * 24 * time.Hour

	// generationPeriod is the time after which the clock selects the next generation.
	generationPeriod = 12 * time.Hour
	// indexesPerSecond is how fast the clock advances the first index. No log grows that fast, so a later
	// restore starts above every epoch that an earlier restored cluster has issued.
	indexesPerSecond = 1 << 17
	// periodsAhead is how many periods before a generation's own period the clock begins to advance that
	// generation's first index. A restore can get a generation early, because it must also exceed the
	// generation in its backup. That happens if the backup comes from a cluster that was itself just
	// restored. These five periods and the generation's own use just under half of its indexes.
	periodsAhead = 5
)

// ClockGeneration returns the lowest generation for a cluster that is restored at the given age. The age is
// the time from a fixed date to the restore, between zero and [ClockAgeMax].
func ClockGeneration(age time.Duration) uint16 { return uint16(age/generationPeriod) + 1 }

// SkipEpochs takes the result of [Restore], and returns a view that skips the epochs which an earlier restore
// into the same generation may have issued. For example, a restore that is one second later skips 131,072
// more indexes. The view's generation must be at least ClockGeneration(age).
func SkipEpochs(restored *snapshot.View, age time.Duration) *snapshot.View {
	c := restored.Cluster
	firstPeriod := int(c.Generation) - 1 - periodsAhead
	elapsed := max(0, age-time.Duration(firstPeriod)*generationPeriod)
	// An epoch is derived from a log index minus EpochBase, so a lower base means larger epochs. The
	// subtraction may wrap around, which is harmless, because only that difference is used.
	c.EpochBase -= uint64(elapsed.Seconds() * indexesPerSecond)
	e := snapshot.NewEditor(restored)
	e.SetCluster(c)
	return e.Publish()
}
