package mtls

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// Opening a FIFO blocks like a file system that hangs.
func TestKeys_FileSystemHangs(t *testing.T) {
	k := open(t, authority(t), "s1", "s1.berth")
	before := k.current().certificate
	ca, err := os.ReadFile(k.files.CA)
	if err := errors.Join(err, os.Remove(k.files.CA), syscall.Mkfifo(k.files.CA, 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := k.current().certificate; got != before {
		t.Error("the loaded certificate was replaced")
	}
	for k.checkBegan.Load() == nil {
		time.Sleep(time.Millisecond)
	}
	k.checkBegan.Store(new(time.Now().Add(-hangTime)))
	if s := k.Status("s1.berth:1"); !errors.Is(s.Unloaded, errUnresponsive) || s.Invalid != nil {
		t.Errorf("got %+v, want a valid certificate and unresponsive files", s)
	}

	fifo, err := os.OpenFile(k.files.CA, os.O_WRONLY, 0)
	if err := errors.Join(err, os.Remove(k.files.CA), os.WriteFile(k.files.CA, ca, 0o600), fifo.Close()); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); k.ForceReload() != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("after the file system has recovered: %v", k.ForceReload())
		}
	}
}

// Under overload, a caller waits behind the checks of other handshakes, although each is quick.
func TestKeys_OverloadIsNoFileProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := open(t, authority(t), "s1", "s1.berth")
		k.checking <- struct{}{}
		if s := k.Status("s1.berth:1"); s.Unloaded != nil {
			t.Errorf("got %v, want no problem", s.Unloaded)
		}
		if err := k.ForceReload(); !errors.Is(err, errNotReloaded) {
			t.Errorf("ForceReload: got %v, want %v", err, errNotReloaded)
		}
	})
}

func TestKeys_ForceReload(t *testing.T) {
	k := open(t, authority(t), "s1", "s1.berth")
	info, err := os.Stat(k.files.Key)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(k.files.Key, make([]byte, info.Size()), 0o600), os.Chtimes(k.files.Key, info.ModTime(), info.ModTime())); err != nil {
		t.Fatal(err)
	}
	if plain, forced := k.Reload(), k.ForceReload(); plain != nil || forced == nil {
		t.Errorf("Reload: %v; ForceReload: %v; want only the second to read the bad key", plain, forced)
	}
}
