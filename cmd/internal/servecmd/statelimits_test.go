package servecmd

import (
	"testing"

	"github.com/berth/berth/raftnode"
)

func TestFitLimitsToMemory(t *testing.T) {
	for _, tt := range []struct {
		memory                    uint64
		given, placements, alarms int
	}{
		{0, 0, 1, 1},
		{256_000_000, 0, 238_281, 23_828},
		{512 << 20, 0, 500_000, 50_000},
		{1 << 30, 0, 3_000_000, 300_000},
		{1536 << 20, 0, 6_000_000, 600_000},
		{3 << 30, 0, 15_000_000, 1_500_000},
		{1 << 50, 0, 50_000_000, 5_000_000},
		{512 << 20, 9_000_000, 9_000_000, 50_000},
	} {
		c := raftnode.Config{PlacementsMax: tt.given}
		fitLimitsToMemory(&c, tt.memory)
		if c.PlacementsMax != tt.placements || c.AlarmsMax != tt.alarms {
			t.Errorf("%d bytes, --max-placements %d: got %d placements and %d alarms, want %d and %d",
				tt.memory, tt.given, c.PlacementsMax, c.AlarmsMax, tt.placements, tt.alarms)
		}
	}
}
