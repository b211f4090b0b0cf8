package agent

import (
	"testing"
	"time"
)

// Uploads cannot keep a service that hangs alive.
func TestRequestSet_LimitsProgress(t *testing.T) {
	var s requestSet
	r := &runningRequest{begin: time.Now()}
	r.lastRead.Store(int64(time.Hour))
	s.add(r)
	if got := s.lastUpload(r.begin).Sub(r.begin); got != uploadProgressMax {
		t.Errorf("an endless upload: got progress for %v, want %v", got, uploadProgressMax)
	}
	if got := s.lastUpload(r.begin.Add(-time.Second)); !got.IsZero() {
		t.Errorf("a later upload: got progress at %v, want none", got)
	}
}
