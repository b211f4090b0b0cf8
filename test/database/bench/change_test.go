//go:build linux

package bench

import "testing"

// These variants have the handlers of the guides.
var (
	berthChange    = variant{name: "change", argument: "change"}
	releasedChange = variant{name: "released-change", argument: "change", isReleased: true}
	getThenChange  = variant{name: "get-change", argument: "get-change"}
)

// largeReads has a cart of 2 KB of JSON.
var largeReads = load{"2KB-reads", 1, 64, 0, 28}

// BenchmarkChange compares Change and Get with those of the last release, and measures what Get costs a
// busy cart if it comes before Change.
func BenchmarkChange(b *testing.B) {
	s := newSite(b, slowSyncs, *lease)
	b.Run("writes", func(b *testing.B) {
		services := []*deployment{s.deploy(b, releasedChange), s.deploy(b, berthChange)}
		b.Run(oneKey.name, func(b *testing.B) { compare(b, append(services, s.deploy(b, getThenChange)), oneKey) })
		b.Run(warmKeys.name, func(b *testing.B) { compare(b, services, warmKeys) })
	})
	// One process forwards nothing, so the copy has its largest share of the CPU time.
	b.Run(largeReads.name, func(b *testing.B) {
		compare(b, []*deployment{s.deployFleet(b, releasedChange, 1), s.deployFleet(b, berthChange, 1)}, largeReads)
	})
}
