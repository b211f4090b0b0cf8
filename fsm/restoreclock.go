package fsm

import (
	"time"

	"github.com/berth/berth/snapshot"
)

// Two restores of one file know nothing of each other, so only the wall clock can order their epochs.
// It selects both the generation and the first index within it.
const (
	// ClockAgeMax is the largest age that [ClockGeneration] accepts: 40 years. Its generation is
	// 29,221, which leaves room below [GenerationMaxSQL].
	ClockAgeMax = 14_610 * 24 * time.Hour

	// generationPeriod is how long the clock selects one generation.
	generationPeriod = 12 * time.Hour
	// indexesPerSecond exceeds the rate at which any log grows, so the clock overtakes every cluster.
	indexesPerSecond = 1 << 17
	// periodsAhead is how many periods early a generation's indexes begin to follow the clock. A
	// restore must also exceed its file's generation, so restoring a backup of a cluster that was just
	// restored leads ahead of the clock. Six periods fill just under half of a generation's indexes.
	periodsAhead = 5
)

// ClockGeneration returns the lowest generation for a cluster that is restored at the given age, which
// is the time since a fixed date, from zero to [ClockAgeMax].
func ClockGeneration(age time.Duration) uint16 { return uint16(age/generationPeriod) + 1 }

// SkipEpochs returns the result of [Restore] without the epochs that an earlier restore into the same
// generation may have issued. For example, a restore that is one second later skips 131,072 more
// indexes. The generation must be at least that of [ClockGeneration].
func SkipEpochs(restored *snapshot.View, age time.Duration) *snapshot.View {
	c := restored.Cluster
	firstPeriod := int(c.Generation) - 1 - periodsAhead
	elapsed := max(0, age-time.Duration(firstPeriod)*generationPeriod)
	// The base may wrap around. Only its distance to an index matters.
	c.EpochBase -= uint64(elapsed.Seconds() * indexesPerSecond)
	e := snapshot.NewEditor(restored)
	e.SetCluster(c)
	return e.Publish()
}
