package roundtrip

import (
	"encoding/json"
	"math/big"
	"testing"
	"time"
)

type line struct {
	Name string
	note string
}

type order struct {
	Lines  []line
	ByName map[string]*line
	At     time.Time
	Extra  any
	Sum    *big.Int
	Cached int `json:"-"`
	events []string
}

func TestDropped(t *testing.T) {
	for want, written := range map[string]order{
		"":                         {Lines: []line{{Name: "a"}}, At: time.Now(), Extra: "text", Sum: big.NewInt(7), events: []string{}},
		"value.events":             {events: []string{"added"}},
		"value.Cached":             {Cached: 1},
		"value.Lines[].note":       {Lines: []line{{}, {note: "n"}}},
		"value.ByName[].note":      {ByName: map[string]*line{"secret": {note: "n"}, "none": nil}},
		"value.Extra (its type)":   {Extra: 1},
		"value.At (its time zone)": {At: time.Now().In(time.FixedZone("CET", 3600))},
	} {
		var loaded order
		text, err := json.Marshal(written)
		if err == nil {
			err = json.Unmarshal(text, &loaded)
		}
		got, found := Dropped(written, loaded)
		if !found {
			got = ""
		}
		if got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
