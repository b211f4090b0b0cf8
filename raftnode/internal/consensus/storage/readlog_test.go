package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

func TestReadLog_ReadsWithoutModifying(t *testing.T) {
	path := filled(t, 9)
	before, err := os.ReadFile(filepath.Join(path, logFile))
	if err != nil {
		t.Fatal(err)
	}
	var got []*raft.Log
	if err := ReadLog(path, func(e *raft.Log) error { got = append(got, e); return nil }); err != nil {
		t.Fatal(err)
	}
	if len(got) != 9 || string(got[8].Data) != "command-009" || got[8].Index != 9 || got[8].Extensions != nil {
		t.Errorf("got %d entries that end in %+v, want 9 that end in command-009", len(got), got[len(got)-1])
	}
	after, err := os.ReadFile(filepath.Join(path, logFile))
	if err != nil || !bytes.Equal(before, after) {
		t.Errorf("ReadLog modified the file (read error: %v)", err)
	}
	enough := errors.New("enough")
	if err := ReadLog(path, func(*raft.Log) error { return enough }); !errors.Is(err, enough) {
		t.Errorf("got %v, want the callback's error", err)
	}
}

func TestReadLog_RejectsBadDirectory(t *testing.T) {
	none := func(*raft.Log) error { return nil }
	missing := filepath.Join(t.TempDir(), "missing")
	if err := ReadLog(missing, none); !errors.Is(err, ErrIncomplete) {
		t.Errorf("missing directory: got %v, want ErrIncomplete", err)
	}
	if _, err := os.Stat(missing); err == nil {
		t.Error("ReadLog created the missing directory")
	}
	path := filled(t, 9)
	d, err := OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := ReadLog(path, none); !errors.Is(err, ErrInUse) {
		t.Errorf("locked directory: got %v, want ErrInUse", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(path, logFile))
	if err != nil {
		t.Fatal(err)
	}
	b = bytes.ReplaceAll(b, []byte("command-005"), []byte("command-015")) // also in stale copies of the page
	if err := os.WriteFile(filepath.Join(path, logFile), b, 0o600); err != nil {
		t.Fatal(err)
	}
	var corrupt *CorruptError
	if err := ReadLog(path, none); !errors.As(err, &corrupt) {
		t.Errorf("flipped bit: got %v, want a CorruptError", err)
	}
}
