package check

import (
	"maps"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// checkEvictions verifies in the log that an activation that was ordered before a remove, block or move
// never settles after it. An activation acts only once it is settled.
func checkEvictions(h *history.History, o *Options, f *findings) {
	if o.Log == nil {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.Log.Evictions)) {
		versions := o.Log.Identities[name]
		for _, e := range o.Log.Evictions[name] {
			f.checked++
			// Epochs increase, so the next placement that settles decides.
			next := slices.IndexFunc(versions, func(v replay.Version) bool { return v.From > e.Index && v.Phase == placement.Settled })
			if next < 0 {
				break
			}
			versions = versions[next:]
			if v := versions[0]; v.Epoch < e.Epoch {
				f.violation(name, 0, h.Last, nil,
					"%s was removed, blocked or moved at index %d, but an earlier activation on %s (epoch %d) settled at index %d",
					name, e.Index, v.Member, v.Epoch, v.From)
			}
		}
	}
}
