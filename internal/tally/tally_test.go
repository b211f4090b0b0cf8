package tally

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

func sampleInput() *Input {
	in := &Input{
		Kinds: []*apiv1.Kind{{Name: "cart"}, {Name: "room", Require: map[string]string{"zone": "x"}}},
		Counts: map[Cell]uint32{
			{"cart", "a", 1, apiv1.Placement_SETTLED}:  50,
			{"cart", "b", 2, apiv1.Placement_SETTLED}:  30,
			{"cart", "d", 4, apiv1.Placement_SETTLED}:  7,
			{"cart", "", 0, apiv1.Placement_TOMBSTONE}: 1,
			{"room", "a", 1, apiv1.Placement_PENDING}:  6,
		},
		Members: []*apiv1.Member{
			{Name: "a", Weight: 100, State: apiv1.Member_LIVE, Labels: map[string]string{"zone": "x"}},
			{Name: "b", Weight: 200, State: apiv1.Member_LIVE, Labels: map[string]string{"zone": "x"}},
			{Name: "c", Weight: 100, State: apiv1.Member_LIVE, Labels: map[string]string{"zone": "y"}},
			{Name: "d", Weight: 100, State: apiv1.Member_LIVE, Cordoned: true},
			{Name: "e", Weight: 100, State: apiv1.Member_ENDING},
		},
	}
	for i, m := range in.Members {
		m.Incarnation, m.Kinds = uint64(i+1), []string{"cart", "hidden", "room"}
	}
	return in
}

func TestCount(t *testing.T) {
	// want has the total, and then each group with count/share.
	for _, tt := range []struct{ by, member, want string }{
		{"", "", "94"},
		{"Kind kind", "", "94 [cart]88/0 [room]6/0"},
		{"phase", "a", "56 [pending]6/0 [settled]50/0"},
		{"member", "", "94 []1/0 [a]56/22 [b]30/44 [c]0/20 [d]7/0"},
		{"member kind", "b", "30 [b cart]30/40 [b room]0/4"},
		{"member phase", "a", "56 [a pending]6/2 [a settled]50/20"},
		{"LABEL:zone", "", "94 []8/0 [x]86/66 [y]0/20"},
	} {
		by, err := ParseGrouping(strings.Fields(tt.by))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := by.Count(&apiv1.CountRequest{Member: tt.member}, sampleInput())
		got := fmt.Sprint(resp.GetCount())
		for _, g := range resp.GetGroups() {
			got += fmt.Sprintf(" %v%d/%v", by.Values(g), g.GetCount(), g.GetShare())
		}
		if got != tt.want {
			t.Errorf("by %q, member %q: got %s (%v), want %s", tt.by, tt.member, got, err, tt.want)
		}
	}
}

func TestParseGrouping_Invalid(t *testing.T) {
	for _, text := range []string{"zone", "label", "label:", "kind:cart", strings.Repeat("kind ", DimensionsMax+1)} {
		if by, err := ParseGrouping(strings.Fields(text)); err == nil {
			t.Errorf("%q: got %v, want an error", text, by)
		}
	}
}

func TestCount_TooManyGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	in := &Input{Counts: map[Cell]uint32{}}
	for i := range groupsMax + 1 {
		in.Counts[Cell{Member: fmt.Sprint(i)}] = 1
	}
	if _, err := (Grouping{Member}).Count(&apiv1.CountRequest{}, in); !errors.Is(err, ErrTooManyGroups) {
		t.Errorf("got %v, want ErrTooManyGroups", err)
	}
}
