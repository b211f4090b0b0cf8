package storage

import (
	"path/filepath"
	"testing"
)

// The releases have written these files: see package test/stored.
func TestLoadFoundingLevel_FilesOfReleases(t *testing.T) {
	for release, want := range map[string]uint32{"0.6.0": 5, "0.9.0": 6, "0.13.0": 6, "0.14.0": 7, "0.15.0": 8} {
		d := &Dir{path: filepath.Join("../../../../test/stored/testdata", release)}
		if got := d.LoadFoundingLevel(); got != want {
			t.Errorf("%s: got level %d, want %d", release, got, want)
		}
	}
}
