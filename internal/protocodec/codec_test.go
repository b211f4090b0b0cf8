package protocodec

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestRoundTrip(t *testing.T) {
	for _, size := range []int{0, 100, 50 << 10, 5 << 20} {
		want, got := wrapperspb.String(strings.Repeat("x", size)), &wrapperspb.StringValue{}
		data, err := Codec{}.Marshal(want)
		if err == nil {
			err = Codec{}.Unmarshal(data, got)
		}
		if err != nil || got.Value != want.Value {
			t.Fatalf("%d bytes: got %d, %v; want the same value", size, len(got.Value), err)
		}
		if held := cap(data[0].ReadOnlyData()); held > 2*size+16 {
			t.Errorf("%d bytes take a buffer of %d, want at most %v", size, held, 2*size+16)
		}
		if _, err := (Codec{}).Marshal(wrapperspb.String(want.Value + "\xff")); err == nil {
			t.Errorf("%d bytes: invalid UTF-8 was encoded", size)
		}
	}
	if _, err := (Codec{}).Marshal("no message"); err == nil {
		t.Error("a string was encoded")
	}
}
