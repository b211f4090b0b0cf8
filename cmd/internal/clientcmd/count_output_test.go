package clientcmd

import "testing"

func TestMultipleText_Bar(t *testing.T) {
	for multiple, want := range map[float64]string{0: "0.00x", 0.5: "0.50x    ██", 1: "1.00x    ████"} {
		if got := multipleText(&multiple, 6, true); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
