package runrecord

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// The releases have written these records: see package test/stored.
func TestDecode_RecordsOfReleases(t *testing.T) {
	files, err := filepath.Glob("../../test/stored/testdata/*/run.member")
	if len(files) == 0 {
		t.Fatalf("found no records: %v", err)
	}
	for _, file := range files {
		stored, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		c, err := decode(stored)
		if err != nil || c.Name != "crashed" {
			t.Errorf("%s: got %+v, %v, want the member crashed", file, c, err)
		}
		if again := c.encode(); !bytes.Equal(again, stored) {
			t.Errorf("%s: got %q after decoding and encoding, want %q", file, again, stored)
		}
	}
}
