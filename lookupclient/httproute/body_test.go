package httproute

import (
	"io"
	"testing"
	"testing/synctest"
)

// A transport is still waiting for the body of a rejected attempt when the next attempt begins.
// What it then reads belongs to the next attempt, even past the limit.
func TestReplay_ReadInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, w := io.Pipe()
		b := &replayBuffer{source: source, limit: 4}
		first, _ := b.open()
		go func() { _, _ = io.Copy(io.Discard, first) }()
		_, _ = io.WriteString(w, "abc")
		synctest.Wait()
		second, err := b.open()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(w, "defg")
		go func() {
			_, _ = io.WriteString(w, "hij")
			_ = w.Close()
		}()
		if got, err := io.ReadAll(second); err != nil || string(got) != "abcdefghij" {
			t.Errorf("%q, %v", got, err)
		}
	})
}
