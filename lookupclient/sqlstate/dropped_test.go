package sqlstate

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestDroppedFields(t *testing.T) {
	type seat struct{ User string }
	type show struct {
		Sold  int `json:",omitempty"`
		Seats map[string]seat
		Rows  []seat
		Extra json.RawMessage
	}
	for stored, want := range map[string]string{
		`{"Sold":1}`:                           "",
		`{"sold":1}`:                           "",
		`{"Sold":0,"Note":"","Tags":[]}`:       "",
		`{"Extra":{"a":1}}`:                    "",
		`{"Waitlist":["ann"],"Open":true}`:     "Open Waitlist",
		`{"Rows":[{"User":"a"},{"Price":2}]}`:  "Price",
		`{"Seats":{"a":{"P":1},"A":{"P":2}}}`:  "P",
		`{"Seats":{"a":{"User":"ann"}},"X":1}`: "X",
	} {
		var v show
		if err := json.Unmarshal([]byte(stored), &v); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(droppedFields(stored, &v), " "); got != want {
			t.Errorf("%s: got %q, want %q", stored, got, want)
		}
	}
}
