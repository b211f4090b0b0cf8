package roundtrip

import (
	"encoding/json"
	"encoding/json/jsontext"
	"strings"
	"testing"
)

// sessions forgets the user "expired" when it is decoded.
type sessions map[string]int

func (s *sessions) UnmarshalJSON(b []byte) error {
	defer func() { delete(*s, "expired") }()
	return json.Unmarshal(b, (*map[string]int)(s))
}

// offer has a computed field, which it has stopped writing.
type offer struct{ Seat struct{ User string } }

func (o offer) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]any{"Seat": o.Seat}) }

// holds is a map in JSON, whose entries have all expired.
type holds struct{}

func (*holds) MarshalJSON() ([]byte, error) { return []byte(`{"row":{}}`), nil }

// total has a computed field, which it has stopped writing.
type total struct{}

func (total) MarshalJSONTo(e *jsontext.Encoder) error { return e.WriteValue([]byte("{}")) }

func TestDroppedFields(t *testing.T) {
	type seat struct{ User string }
	type show struct {
		Sold  int `json:",omitempty"`
		Seats map[string]seat
		Rows  []seat
		Extra json.RawMessage
		Users sessions
		Offer offer
		Holds *holds
		Total total
		Hall  struct{ Box seat } `json:",embed"`
		Cache int                `json:"-"`
		seat  `json:"best"`
	}
	for stored, want := range map[string]string{
		`{"Opens":"0001-01-01T00:00:00Z"}`:     "",
		`{"Users":{"ann":1,"expired":2}}`:      "",
		`{"Offer":{"Active":true}}`:            "",
		`{"Offer":{"Seat":{"Row":1}}}`:         "Row",
		`{"Holds":{"a":1,"row":{"b":1}}}`:      "",
		`{"Total":{"Cents":1}}`:                "",
		`{"Box":{"User":"ann","Row":1}}`:       "Row",
		`{"Voters":{"ann":{}}}`:                "Voters",
		`{"Cache":1,"User":"ann"}`:             "Cache User",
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
		if got := strings.Join(UnknownFields(stored, &v), " "); got != want {
			t.Errorf("%s: got %q, want %q", stored, got, want)
		}
	}
}
