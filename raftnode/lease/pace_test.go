package lease

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestPace_Due(t *testing.T) {
	const ms = Instant(time.Millisecond)
	p := NewPace(200 * time.Millisecond)
	if got := p.Due(1 << 60); got != 0 {
		t.Errorf("Due without marks = %d, want 0", got)
	}
	p.Note(10, 0)
	p.Note(11, 10*ms) // within grace/4 of the first
	p.Note(20, 100*ms)
	for _, tt := range []struct {
		now  Instant
		want uint64
	}{{200 * ms, 0}, {200*ms + 1, 10}, {300 * ms, 10}, {300*ms + 1, 20}, {9000 * ms, 20}} {
		if got := p.Due(tt.now); got != tt.want {
			t.Errorf("at %v: %d, want %d", time.Duration(tt.now), got, tt.want)
		}
	}
}

// Due never exceeds the published index and lags by at most 1.25 grace periods, and the list of
// marks stays short.
func TestPace_MatchesModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	const grace = 100
	p := NewPace(grace)
	var list []mark
	index, now := uint64(1), Instant(0)
	for range 20_000 {
		now += Instant(r.IntN(7))
		index += uint64(r.IntN(3))
		p.Note(index, now)
		list = append(list, mark{index, now})
		most, least := uint64(0), uint64(0)
		for i := len(list) - 1; i >= 0 && least == 0; i-- {
			if most == 0 && now > list[i].at.Add(grace) {
				most = list[i].index
			}
			if now > list[i].at.Add(grace+grace/4+7) {
				least = list[i].index
			}
		}
		if got := p.Due(now); got > most || got < least {
			t.Fatalf("Due(%d) = %d, want %d to %d", now, got, least, most)
		}
		if len(p.marks) > 8 {
			t.Fatalf("got %d marks, want at most 8", len(p.marks))
		}
	}
}
