package outcome

import "testing"

func TestStored(t *testing.T) {
	var l Log
	if got := Stored(&l, "a"); got != "a" {
		t.Errorf("without a record: got %q, want a", got)
	}
	RecordStored(WithLog(t.Context(), &l), "a", "loaded")
	if got := Stored(&l, "a"); got != "loaded" {
		t.Errorf("got %q, want loaded", got)
	}
	if text, number := Stored(&l, "b"), Stored(&l, 1); text != "b" || number != 1 {
		t.Errorf("after a wrapper has written another value: got %q and %d, want b and 1", text, number)
	}
}
