package service

import (
	"net/http"
	"testing"
)

// A request that one port accepts must also pass the other, to which it may be forwarded.
func TestCopySettings_HeaderLimits(t *testing.T) {
	got := copySettings(&http.Server{MaxHeaderBytes: 1, MaxHeaderValueCount: 2})
	if got.MaxHeaderBytes != 1 || got.MaxHeaderValueCount != 2 {
		t.Errorf("got %d bytes and %d values, want 1 and 2", got.MaxHeaderBytes, got.MaxHeaderValueCount)
	}
}
