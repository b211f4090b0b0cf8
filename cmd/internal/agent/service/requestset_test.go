package service

import (
	"net/http"
	"testing"
	"time"
)

// Uploads cannot keep a service that hangs alive.
func TestRequestSet_LimitsProgress(t *testing.T) {
	var s Requests
	r := s.Add(nil, &http.Request{}, nil)
	r.lastRead.Store(int64(time.Hour))
	if got := s.lastUpload(r.Begin).Sub(r.Begin); got != uploadProgressMax {
		t.Errorf("an endless upload: got progress for %v, want %v", got, uploadProgressMax)
	}
	if got := s.lastUpload(r.Begin.Add(-time.Second)); !got.IsZero() {
		t.Errorf("a later upload: got progress at %v, want none", got)
	}
}
