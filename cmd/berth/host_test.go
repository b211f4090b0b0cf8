package main

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/proctest"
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
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Timeout)
	defer cancel()
	errs := &cancelOnText{text: "UNREACHABLE", end: cancel}
	a := &cli.App{In: strings.NewReader(""), Out: io.Discard, Err: errs}
	run(ctx, a, []string{"host", "--name", "h", "--kinds", "cart", "--server", freeport.Address(t)})
	if printed := errs.printed.String(); !strings.Contains(printed, errs.text) {
		t.Errorf("stderr = %q, want UNREACHABLE", printed)
	}
}
