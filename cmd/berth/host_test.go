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

// until is a writer that calls end once the given text has been written to it.
type until struct {
	text string
	end  context.CancelFunc

	mu   sync.Mutex
	said strings.Builder
}

func (u *until) Write(b []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.said.Write(b)
	if strings.Contains(u.said.String(), u.text) {
		u.end()
	}
	return len(b), nil
}

// A member keeps trying to join, and logs why it cannot.
func TestHost_LogsJoinFailure(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	errs := &until{text: "UNREACHABLE", end: cancel}
	a := &cli.App{In: strings.NewReader(""), Out: io.Discard, Err: errs}
	run(ctx, a, []string{"host", "--name", "h", "--kinds", "cart", "--server", "127.0.0.1:1"})
	if said := errs.said.String(); !strings.Contains(said, errs.text) {
		t.Errorf("stderr = %q, want UNREACHABLE", said)
	}
}
