package logqueue

import (
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestQueue_ReaderStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got strings.Builder
		resume := make(chan struct{})
		q := New(writerFunc(func(p []byte) (int, error) {
			<-resume
			return got.Write(p)
		}))
		noisy, quiet := q.Writer(3), q.Writer(20)
		q.OnRecovery = func(n uint64) { fmt.Fprintf(quiet, " dropped %d ", n) }
		for i := range 10 {
			fmt.Fprint(noisy, i)
		}
		fmt.Fprint(quiet, "q")
		start := time.Now()
		q.Flush()
		q.Flush()
		if took := time.Since(start); took != flushTimeout {
			t.Errorf("two flushes took %v, want %v", took, flushTimeout)
		}
		close(resume)
		synctest.Wait()
		fmt.Fprint(noisy, "end")
		q.Flush()
		if want := "012q dropped 7 end"; got.String() != want || noisy.Dropped() != 7 || quiet.Dropped() != 0 {
			t.Errorf("got %q with %d and %d dropped, want %q with 7 and 0", &got, noisy.Dropped(), quiet.Dropped(), want)
		}
	})
}

func TestQueue_ReaderIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(writerFunc(func([]byte) (int, error) { return 0, syscall.EPIPE }))
		q.OnRecovery = func(uint64) { t.Error("OnRecovery was called without a reader") }
		w := q.Writer(100)
		for range 3 {
			if _, err := io.WriteString(w, "line"); err != nil {
				t.Error(err)
			}
		}
		q.Flush()
		if w.Dropped() != 3 {
			t.Errorf("dropped %d lines, want 3", w.Dropped())
		}
	})
}
