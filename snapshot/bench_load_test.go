package snapshot

import (
	"fmt"
	"testing"
)

// BenchmarkLoad gives a lower bound for a lookup. It measures random loads from as much memory as
// the index takes, in one dependent chain and in several independent chains.
func BenchmarkLoad(b *testing.B) {
	const line = 8 // words
	lines := *identities * 38 / 64
	memory := make([]uint64, lines*line)
	// Build one random cycle through all cache lines (Sattolo's algorithm).
	order := make([]uint32, lines)
	for i := range order {
		order[i] = uint32(i)
	}
	for i := lines - 1; i > 0; i-- {
		j := fold(uint64(i), 1) % uint64(i)
		order[i], order[j] = order[j], order[i]
	}
	for i, at := range order {
		memory[int(at)*line] = uint64(order[(i+1)%lines]) * line
	}
	for _, chains := range []int{1, 4, 16} {
		b.Run(fmt.Sprintf("chains=%d", chains), func(b *testing.B) {
			at := make([]uint64, chains)
			for i := range at {
				at[i] = uint64(order[i*lines/chains]) * line
			}
			n := 0
			for b.Loop() {
				for range 1000 {
					for i := range at {
						at[i] = memory[at[i]]
					}
				}
				n += 1000 * chains
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(n), "ns/load")
			b.ReportMetric(0, "ns/op")
		})
	}
}
