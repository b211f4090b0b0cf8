package roundtrip

import (
	"encoding/json"
	"math/big"
	"testing"
	"time"
)

// countedList refreshes a stored field when it is decoded.
type countedList struct {
	Items []int
	Count int
}

func (l *countedList) UnmarshalJSON(text []byte) error {
	type stored countedList
	err := json.Unmarshal(text, (*stored)(l))
	l.Count = len(l.Items)
	return err
}

func TestSurvives(t *testing.T) {
	wantSurvives(t, true, order{})
	wantSurvives(t, true, order{Lines: []line{{Name: "a"}}, At: time.Now(), Extra: "text", Sum: big.NewInt(7)})
	wantSurvives(t, true, order{ByName: map[string]*line{"a": {Name: "a"}, "b": nil}})
	wantSurvives(t, true, countedList{Items: []int{7}, Count: 1})
	wantSurvives(t, false, countedList{Items: []int{7}})
	wantSurvives(t, false, order{Cached: 1})
	wantSurvives(t, false, order{Extra: 1})
	wantSurvives(t, false, order{Lines: []line{{}, {note: "n"}}})
	wantSurvives(t, false, order{ByName: map[string]*line{"a": {note: "n"}}})
}

func wantSurvives[T any](t *testing.T, want bool, written T) {
	t.Helper()
	text, err := json.Marshal(written)
	if err != nil {
		t.Fatal(err)
	}
	var loaded T
	if err := json.Unmarshal(text, &loaded); err != nil {
		t.Fatal(err)
	}
	if got := Survives(written, loaded); got != want {
		t.Errorf("%+v: got %v, want %v", written, got, want)
	}
}
