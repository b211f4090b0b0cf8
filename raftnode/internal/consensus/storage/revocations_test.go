package storage

import (
	"path/filepath"
	"testing"
)

// The releases have written these files: see package test/stored.
func TestLoadRevocations_FilesOfReleases(t *testing.T) {
	files, err := filepath.Glob("../../../../test/stored/testdata/*/" + revocationsFile)
	if len(files) == 0 {
		t.Fatalf("found no file of a release: %v", err)
	}
	for _, file := range files {
		d := &Dir{path: filepath.Dir(file)}
		if got, err := d.LoadRevocations(); err != nil || len(got.Lists) == 0 {
			t.Errorf("%s: got %d lists, %v, want at least one", file, len(got.Lists), err)
		}
	}
}
