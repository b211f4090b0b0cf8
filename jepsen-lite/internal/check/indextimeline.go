package check

import (
	"cmp"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// indexTimeline finds the operation with the highest log index among those that completed before a
// given time.
type indexTimeline struct{ list []*history.Op }

func (n *indexTimeline) add(op *history.Op) { n.list = append(n.list, op) }

// seal sorts the operations by completion time and keeps those that raise the highest index. Call
// it after the last add.
func (n *indexTimeline) seal() {
	slices.SortStableFunc(n.list, func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
	kept := n.list[:0]
	for _, op := range n.list {
		if len(kept) == 0 || op.Answer.Read.Index > kept[len(kept)-1].Answer.Read.Index {
			kept = append(kept, op)
		}
	}
	n.list = kept
}

// before returns the operation with the highest index that completed before ts, or nil.
func (n *indexTimeline) before(ts int64) *history.Op {
	i, _ := slices.BinarySearchFunc(n.list, ts, func(op *history.Op, ts int64) int { return cmp.Compare(op.End, ts) })
	if i == 0 {
		return nil
	}
	return n.list[i-1]
}
