package switchnet

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

var begin = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// sendAll sends frames 1ms apart. It returns the arrival time of each copy, relative to the first
// send.
func sendAll(l Link, frames, bytes int) []time.Duration {
	w := wire{link: l, rng: rand.New(rand.NewPCG(1, 2))}
	var list []time.Duration
	for i := range frames {
		now := begin.Add(time.Duration(i) * time.Millisecond)
		for _, at := range w.schedule(now, bytes) {
			list = append(list, at.Sub(begin))
		}
	}
	return list
}

func TestLink_ZeroValue(t *testing.T) {
	for i, at := range sendAll(Link{}, 100, 1500) {
		if at != time.Duration(i)*time.Millisecond {
			t.Fatalf("frame %d arrived at %v, want no delay", i, at)
		}
	}
}

func TestLink_Cut(t *testing.T) {
	if got := sendAll(Link{Cut: true, Duplicate: PartsMax}, 100, 1500); len(got) != 0 {
		t.Errorf("%d frames arrived, want 0", len(got))
	}
}

func TestLink_JitterKeepsOrder(t *testing.T) {
	got := sendAll(Link{Delay: 20 * time.Millisecond, Jitter: 10 * time.Millisecond}, 1000, 1500)
	if len(got) != 1000 || !slices.IsSorted(got) {
		t.Fatalf("%d frames arrived, in order %t; want 1000 in order", len(got), slices.IsSorted(got))
	}
	var least, most time.Duration = time.Hour, 0
	for i, at := range got {
		took := at - time.Duration(i)*time.Millisecond
		least, most = min(least, took), max(most, took)
	}
	if least < 10*time.Millisecond || most > 30*time.Millisecond || most-least < 10*time.Millisecond {
		t.Errorf("frames take %v to %v, want all of 10ms to 30ms", least, most)
	}
}

func TestLink_Reorder(t *testing.T) {
	if got := sendAll(Link{Delay: 5 * time.Millisecond, Reorder: 2000}, 1000, 100); slices.IsSorted(got) {
		t.Error("all frames arrived in order, want some reordered")
	}
}

func TestLink_LossAndDuplication(t *testing.T) {
	if got := len(sendAll(Link{Loss: 2000}, 10_000, 100)); got < 7700 || got > 8300 {
		t.Errorf("of 10000 frames %d arrive, want about 8000", got)
	}
	if got := len(sendAll(Link{Duplicate: 3000}, 10_000, 100)); got < 12_700 || got > 13_300 {
		t.Errorf("10000 frames arrive %d times, want about 13000", got)
	}
}

func TestLink_RateLimit(t *testing.T) {
	// Offer 1.5 MB/s to a link that carries 100 kB/s.
	got := sendAll(Link{BytesPerSecond: 100_000}, 1000, 1500)
	if rate := float64(len(got)) * 1500 / got[len(got)-1].Seconds(); rate < 95_000 || rate > 105_000 {
		t.Errorf("%.0f bytes per second arrived, want 100000", rate)
	}
	if len(got) > 100 {
		t.Errorf("%d frames arrived, want at most 100", len(got))
	}
}

func TestLink_Validate(t *testing.T) {
	err := Link{Delay: -1, Jitter: DelayMax + 1, Loss: PartsMax + 1, Duplicate: PartsMax + 1, Reorder: PartsMax + 1, BytesPerSecond: 1}.Validate()
	for _, field := range []string{"Delay", "Jitter", "Loss", "Duplicate", "Reorder", "BytesPerSecond"} {
		if err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("want %s in the error %v", field, err)
		}
	}
	if err := (Link{Delay: DelayMax, Loss: PartsMax, BytesPerSecond: RateMin}).Validate(); err != nil {
		t.Error(err)
	}
}

func TestLink_MTU(t *testing.T) {
	w := wire{link: Link{MTU: 1450}}
	for packet, want := range map[int]int{1450: 1, 1451: 0} {
		if got := len(w.schedule(time.Now(), frameHeaderBytes+packet)); got != want {
			t.Errorf("a packet of %d bytes arrives %d times, want %d", packet, got, want)
		}
	}
}

func TestLink_PortsClosed(t *testing.T) {
	const tcp, udp = 6, 17
	frame := func(protocol byte, port uint16) []byte {
		return []byte{12: 0x08, 14: 0x45, 23: protocol, 36: byte(port >> 8), 37: byte(port)}
	}
	for name, test := range map[string]struct {
		frame []byte
		want  bool
	}{
		"to a listener":             {frame(tcp, 7421), true},
		"to an outgoing connection": {frame(tcp, 40000), false},
		"UDP":                       {frame(udp, 53), false},
		"truncated":                 {frame(tcp, 7421)[:36], false},
	} {
		l := Link{PortsClosed: true}
		if got := l.filters(test.frame); got != test.want {
			t.Errorf("%s: got dropped %v, want %v", name, got, test.want)
		}
	}
}
