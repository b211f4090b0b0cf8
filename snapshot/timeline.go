package snapshot

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/berth/berth/placement"
)

const (
	// MarksMax is the maximum number of marks in the timeline. With this many, an old time is known
	// to within about 2% of its age. Adding a mark to a full timeline copies 16 KiB, at most once a
	// second.
	MarksMax = 1024
	// markIntervalMs is the minimum time between two marks.
	markIntervalMs = 1000
)

// mark records that the log reached an index at a time on the replicated clock, in Unix
// milliseconds.
type mark struct{ index, time uint64 }

// timeline maps log indexes to the times at which they were applied, with a resolution that
// decreases with age. It is replicated, so all servers report the same times. A timeline is a
// value, and marks that a view references never change.
type timeline struct {
	marks  []mark // ascending by index and time; the array may be shared and is append-only
	digest uint64 // sum of the marks' digests
}

func (m mark) digest() uint64 { return fold(fold(m.index, 12), m.time) }

// add adds a mark, unless it is too close to the previous one.
func (t *timeline) add(index, time uint64) {
	n := len(t.marks)
	tooClose := n > 0 && (index <= t.marks[n-1].index || time < t.marks[n-1].time+markIntervalMs)
	if tooClose || time == 0 {
		return
	}
	t.marks = append(t.marks, mark{index, time})
	t.digest += t.marks[n].digest()
	if n+1 > MarksMax {
		t.thin()
	}
}

// thin removes the mark whose neighbors are closest together relative to their age, which keeps the
// relative error uniform. It never removes the first mark or the last two.
func (t *timeline) thin() {
	now := t.marks[len(t.marks)-1].time
	least, leastGap, leastAge := 1, uint64(1), uint64(0)
	for i := 1; i < len(t.marks)-2; i++ {
		gap, age := t.marks[i+1].time-t.marks[i-1].time, now-t.marks[i-1].time
		if lessRatio(gap, age, leastGap, leastAge) {
			least, leastGap, leastAge = i, gap, age
		}
	}
	t.digest -= t.marks[least].digest()
	kept := make([]mark, 0, MarksMax+1)
	t.marks = append(append(kept, t.marks[:least]...), t.marks[least+1:]...)
}

// lessRatio reports whether a/b < c/d, using exact integer arithmetic. A ratio with a zero
// denominator counts as infinite.
func lessRatio(a, b, c, d uint64) bool {
	hi1, lo1 := bits.Mul64(a, d)
	hi2, lo2 := bits.Mul64(c, b)
	if b == 0 || d == 0 {
		return d == 0 && b != 0
	}
	return hi1 < hi2 || (hi1 == hi2 && lo1 < lo2)
}

// When returns the interval on the replicated clock, in Unix milliseconds, in which the log reached
// index. from is zero if index precedes the timeline. Both are zero if the view has not reached
// index. The resolution is about 2% of the age, and one second at best.
func (v *View) When(index uint64) (from, to uint64) {
	if index > v.Index {
		return 0, 0
	}
	marks := v.timeline.marks
	i, exact := slices.BinarySearchFunc(marks, index, func(m mark, index uint64) int { return cmp.Compare(m.index, index) })
	switch {
	case exact:
		return marks[i].time, marks[i].time
	case i < len(marks):
		to = marks[i].time
	default:
		to = v.Time
	}
	if i > 0 {
		from = marks[i-1].time
	}
	return from, to
}

func (v *View) sumMarks() (sum uint64) {
	for _, m := range v.timeline.marks {
		sum += m.digest()
	}
	return sum
}

// IndexOf returns the log index at which an epoch was created. ok is false if the epoch is zero or
// belongs to another generation.
func (c *Cluster) IndexOf(e placement.Epoch) (index uint64, ok bool) {
	return c.EpochBase + e.Offset(), e != 0 && e.Generation() == c.Generation
}
