package outcome

import "testing"

func TestStored(t *testing.T) {
	var l Log
	if got := Stored(&l, "a"); got != nil {
		t.Errorf("without a record: got %q, want nil", *got)
	}
	RecordStored(WithLog(t.Context(), &l), "a", "loaded")
	if got := Stored(&l, "a"); got == nil || *got != "loaded" {
		t.Errorf("got %v, want the loaded value", got)
	}
	if text, number := Stored(&l, "b"), Stored(&l, 1); text != nil || number != nil {
		t.Errorf("after a wrapper has written another value: got %v and %v, want nil", text, number)
	}
}
