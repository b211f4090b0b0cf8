package jobrow

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Rows are shared with other releases and with the libraries for other languages, so their text must not change.
func TestHeader_KeepsItsJSON(t *testing.T) {
	for _, text := range []string{
		"",
		`{"jobs":[],"receipts":["1-a","2-b"],"floor":0}`,
		`{"jobs":[{"t":"1-a","name":"work","id":"<é>","at":5,"args":{"n":9007199254740993},"tries":2,"error":"no"},` +
			`{"t":"1-b","name":"add","at":6,"to":"note/x","stamp":7,"sent":true}],"receipts":[],"floor":8}`,
	} {
		h, err := ParseHeader(text)
		if err != nil {
			t.Fatal(err)
		}
		want(t, "the JSON after a load", h.Encode(), text)
	}
}

// An old row can have such arguments. With the three levels around them, they exceed the limit of encoding/json.
func TestHeader_DeepArguments(t *testing.T) {
	args := strings.Repeat("[", 9998) + `"]\"args\":\\"` + strings.Repeat("]", 9998)
	text := `{"jobs":[{"t":"1-a","name":"args","at":5,"args":` + args + `,"error":"\"args\":"},` +
		`{"t":"1-b","name":"add","at":6,"args":"x"},{"t":"1-c","name":"add","at":7,"args":-1.50}],"receipts":[],"floor":8}`
	h, err := ParseHeader(text)
	if err != nil {
		t.Fatal(err)
	}
	if h.Encode() != text {
		t.Error("the JSON has changed after a load")
	}
	for _, invalid := range []string{text[:5000], strings.Replace(text, "[[[", "[[?[", 1), strings.Replace(text, "-1.50", "", 1)} {
		if _, err := ParseHeader(invalid); err == nil {
			t.Errorf("got no error for %.80s", invalid)
		}
	}
}

func TestHeader_Receive(t *testing.T) {
	messages := []Entry{{Token: "a", Stamp: 10}, {Token: "b", Stamp: 20}}
	for name, test := range map[string]struct {
		header   Header
		isForget bool
		ack      Ack
		applied  string
		floor    int64
	}{
		"new":                    {ack: Ack{Applied: 2}, applied: "ab"},
		"record":                 {header: Header{records: []DeliveryRecord{"a"}}, ack: Ack{Applied: 2}, applied: "b"},
		"record below floor":     {header: Header{records: []DeliveryRecord{"a"}, floor: 15}, ack: Ack{Applied: 2}, applied: "b", floor: 15},
		"at floor":               {header: Header{floor: 10}, ack: Ack{Floor: 10}, floor: 10},
		"forget":                 {header: Header{records: []DeliveryRecord{"a"}}, isForget: true, ack: Ack{Applied: 2}, floor: 20},
		"forget keeps the floor": {header: Header{floor: 30}, isForget: true, ack: Ack{Applied: 2}, floor: 30},
		"full": {
			header: Header{records: make([]DeliveryRecord, DeliveryRecordsMax-1)},
			ack:    Ack{Applied: 1, Failure: "wallet/1 already has 20000 receipts"}, applied: "a",
		},
	} {
		applied, before := "", fmt.Sprint(test.header)
		d := Delivery{To: "wallet/1", IsForget: test.isForget, Messages: messages}
		h, ack := test.header.Receive(d, func(h *Header, m Entry) (*Header, error) {
			applied += m.Token
			return h, nil
		})
		want(t, name+": ack", ack, test.ack)
		want(t, name+": applied", applied, test.applied)
		want(t, name+": floor", h.floor, test.floor)
		want(t, name+": the snapshot is unchanged", fmt.Sprint(test.header) == before, true)
	}
}

func TestHeader_Amend(t *testing.T) {
	h := new(Header).
		With(Entry{Token: "a", Args: json.RawMessage("1"), Tries: 2, Error: "x", Stamp: 9}).
		With(Entry{Token: "b"}).
		With(Entry{Token: "c", At: 5, Tries: 2, Error: "x"})
	h = h.Amended([]Amendment{{Token: "a", Sent: true, At: 7, Stamp: 8}, {Token: "b", Remove: true}, {Token: "c", Tries: 3}, {Token: "gone", At: 1}})
	got, _ := json.Marshal(h.Entries())
	want(t, "entries", string(got), `[{"t":"a","name":"","at":7,"stamp":9,"sent":true},{"t":"c","name":"","at":5,"tries":3,"error":"x"}]`)
	want(t, "a header with only a floor", (&Header{floor: 1}).Encode(), `{"jobs":[],"receipts":[],"floor":1}`)
}

func TestAlarmTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		soon, later := time.Now().Add(5*time.Second), time.Now().Add(time.Minute)
		want(t, "for a due job", AlarmTime(1).UnixMilli(), soon.UnixMilli())
		want(t, "for a later job", AlarmTime(later.UnixMilli()).UnixMilli(), later.UnixMilli())
	})
}

func want[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
