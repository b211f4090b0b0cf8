package procs

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// A process on another processor keeps running briefly after SIGSTOP, and for longer if all
// processors are busy.
func TestProcess_PauseWaitsUntilStopped(t *testing.T) {
	var done atomic.Bool
	var busy sync.WaitGroup
	for range 2 * runtime.GOMAXPROCS(0) {
		busy.Go(func() {
			for !done.Load() {
			}
		})
	}
	defer busy.Wait()
	defer done.Store(true)
	p := process(t, "while :; do :; done")
	start(t, p)
	for n := range 100 {
		if err := p.Pause(); err != nil {
			t.Fatal(err)
		}
		if got := state(t, p.PID()); got != "T" {
			t.Fatalf("state after Pause %d = %s, want T", n, got)
		}
		if err := p.Resume(); err != nil {
			t.Fatal(err)
		}
	}
}
