package main

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
)

// cancelOnText is a writer that calls end once the given text has been written to it.
type cancelOnText struct {
	text string
	end  context.CancelFunc

	mu      sync.Mutex
	printed strings.Builder
}

func (u *cancelOnText) Write(b []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.printed.Write(b)
	if strings.Contains(u.printed.String(), u.text) {
		u.end()
	}
	return len(b), nil
}

// A member keeps trying to join, and logs why it cannot.
func TestHost_LogsJoinFailure(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	errs := &cancelOnText{text: "UNREACHABLE", end: cancel}
	a := &cli.App{In: strings.NewReader(""), Out: io.Discard, Err: errs}
	run(ctx, a, []string{"host", "--name", "h", "--kinds", "cart", "--server", "127.0.0.1:1"})
	if printed := errs.printed.String(); !strings.Contains(printed, errs.text) {
		t.Errorf("stderr = %q, want UNREACHABLE", printed)
	}
}
