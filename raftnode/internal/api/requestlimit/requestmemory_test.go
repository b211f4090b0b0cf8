package requestlimit

import (
	"fmt"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

func TestRequestMemory_Shares(t *testing.T) {
	const size = 1 << 20
	var m Memory
	var all []*Reservation
	fill := func(client string) (bytes int) {
		for ; bytes <= requestMemoryMax; bytes += size {
			r := m.Reserve(client)
			if err := r.GrowTo(size); err != nil {
				if reason, _, retry := apiv1.ReasonOf(err); reason != apiv1.ReasonOverloaded || retry == 0 {
					t.Fatal(err)
				}
				break
			}
			all = append(all, r)
		}
		return bytes
	}
	if first, second := fill("a"), fill("b"); first != requestMemoryMax/2 || second != requestMemoryMax/4 {
		t.Errorf("two greedy clients got %d and %d bytes", first, second)
	}
	for i := range 100 {
		fill(fmt.Sprint(i))
	}
	if len(all)*size != requestMemoryMax {
		t.Errorf("all clients got %d bytes", len(all)*size)
	}
	if err := m.Reserve("a").GrowTo(smallRequestMax); err != nil {
		t.Errorf("a small request: %v", err)
	}
	for _, r := range all {
		r.Release()
		r.Release()
	}
	if m.used != 0 || len(m.held) != 0 {
		t.Errorf("still reserved: %d, %v", m.used, m.held)
	}
}
