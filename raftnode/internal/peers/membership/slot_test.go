package membership

import (
	"strings"
	"testing"

	"github.com/berth/berth/placement"
)

func TestInSlot(t *testing.T) {
	for name, want := range map[string]bool{
		"s1": true, NewName("s1"): true, NewName("s10"): false, "s10": false, "s1.east": false, "s1.us-ea1": false, "abcdef": false,
	} {
		if InSlot(name, "s1") != want || InSlot(name, "") {
			t.Errorf("InSlot(%q): want %t for s1 and false for the empty slot", name, want)
		}
	}
	if err := placement.MemberID(NewName(strings.Repeat("a", SlotBytesMax))).Validate(); err != nil {
		t.Errorf("the name for the longest slot is invalid: %v", err)
	}
}
