package cputime

import (
	"crypto/sha256"
	"testing"
	"time"
)

func TestLeast_CountsWorkButNotWaiting(t *testing.T) {
	data := make([]byte, 8<<20)
	work := Least(3, func() { sha256.Sum256(data) })
	if waiting := Least(3, func() { time.Sleep(2 * work) }); waiting >= work {
		t.Errorf("got %v for a sleep, want less than the %v of shorter work", waiting, work)
	}
}
