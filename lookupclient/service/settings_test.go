package service

import (
	"strings"
	"testing"

	"github.com/berth/berth/placement"
)

func TestDefaultName(t *testing.T) {
	long := strings.Repeat("pod-", 16)
	seen := map[placement.MemberID]bool{}
	for _, address := range []string{"10.0.0.1:80", "10.0.0.1:81", "[::]:80", "[1::2:3]:80", "[1:2::3]:80", "[::1]:80", long + "a:80", long + "b:80"} {
		m := placement.Member{ID: defaultName(address), Address: "10.0.0.1:80", Kinds: []string{"cart"}}
		m.Normalize()
		if err := m.Validate(); err != nil || seen[m.ID] {
			t.Errorf("%s: got %q, %v; want a new valid name", address, m.ID, err)
		}
		seen[m.ID] = true
	}
}
