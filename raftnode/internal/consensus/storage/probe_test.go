package storage

import (
	"errors"
	"syscall"
	"testing"
	"time"
)

// A slow leader writes the next term right after a probe. If one waited for the other, the two
// together could exceed the stall timeout.
func TestProbe_IndependentOfVote(t *testing.T) {
	d, stores := open(t, t.TempDir(), testIdentity)
	defer func() { _ = errors.Join(stores.Close(), d.Close()) }()
	vote, err := stores.Vote.db.Begin(true)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = vote.Rollback() }()
	done := make(chan error, 1)
	go func() { done <- stores.Probe() }()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("Probe() = %v, want nil", err)
		}
	case <-time.After(4 * time.Second):
		t.Error("Probe waits for a write of the vote")
		_ = vote.Rollback()
		<-done
	}
}

// The guard fails the test if it stops the server.
func TestProbe_ShortageIsNotFatal(t *testing.T) {
	d, stores := open(t, t.TempDir(), testIdentity)
	defer func() { _ = errors.Join(stores.Close(), d.Close()) }()
	stores.Vote.guard.Before = func(string) error { return syscall.ENOSPC }
	if err := stores.Probe(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Probe() = %v, want ENOSPC", err)
	}
}
