package check

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

func formatUint(n uint64) string { return strconv.FormatUint(n, 10) }

// checkOwner verifies that no two holds of an identity overlap, and that no hold has a lower epoch
// than an earlier one. A hold includes any time for which its process was paused, if the owner
// still held when it resumed. Holds that only touch do not overlap. Overlapping holds of one member
// and epoch are also a violation: they are two activations that no resource can distinguish.
func checkOwner(h *history.History, _ *Options, f *findings) {
	for name, list := range holdsBy(h, func(h *history.Hold) string { return h.Identity }) {
		var newest *history.Hold // the hold with the highest epoch so far
		for _, b := range list {
			if newest != nil && b.Epoch < newest.Epoch {
				f.violation(name, newest.From, b.To, nil,
					"epoch decreased: %s owned the identity from %s with epoch %d, after %s with epoch %d",
					b.Member, formatTime(b.From), b.Epoch, newest.Member, newest.Epoch)
			} else {
				newest = b
			}
		}
		forEachOverlap(list, f, func(a, b *history.Hold) bool {
			f.violation(name, a.From, min(a.To, b.To), nil,
				"two owners: %s (epoch %d) owned the identity from %s to %s, and %s (epoch %d) from %s",
				a.Member, a.Epoch, formatTime(a.From), formatTime(a.To), b.Member, b.Epoch, formatTime(b.From))
			return true
		})
	}
}

// holdsBy iterates over the holds, grouped by the name that of returns and sorted by From. It skips
// empty holds, because a single ownership check proves nothing about any instant.
func holdsBy(h *history.History, of func(*history.Hold) string) func(yield func(string, []*history.Hold) bool) {
	by := map[string][]*history.Hold{}
	for i := range h.Holds {
		x := &h.Holds[i].V
		if name := of(x); name != "" && x.From < x.To {
			by[name] = append(by[name], x)
		}
	}
	return func(yield func(string, []*history.Hold) bool) {
		for _, name := range slices.Sorted(maps.Keys(by)) {
			list := by[name]
			slices.SortStableFunc(list, func(a, b *history.Hold) int {
				return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
			})
			if !yield(name, list) {
				return
			}
		}
	}
}

// forEachOverlap calls conflict(a, b) for each hold b and each earlier hold a that overlaps it. If
// conflict returns true, it moves on to the next b.
func forEachOverlap(list []*history.Hold, f *findings, conflict func(a, b *history.Hold) bool) {
	var running []*history.Hold
	for _, b := range list {
		f.checked++
		running = slices.DeleteFunc(running, func(a *history.Hold) bool { return a.To <= b.From })
		for _, a := range running {
			if conflict(a, b) {
				break
			}
		}
		running = append(running, b)
	}
}
