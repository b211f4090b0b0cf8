package jobs

import (
	"strings"
	"testing"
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

// 0.14.0 has stored such arguments. With the three levels around them, they exceed the limit of encoding/json.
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
