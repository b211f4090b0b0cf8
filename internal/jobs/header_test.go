package jobs

import "testing"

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
