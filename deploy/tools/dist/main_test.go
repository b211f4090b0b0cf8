package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestParseTargets(t *testing.T) {
	for list, want := range map[string][]string{"": allTargets, "Darwin/arm64, linux/amd64 linux/amd64": {"linux/amd64", "darwin/arm64"}, "windows/amd64": nil} {
		if got, err := parseTargets(list); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: %v, %v", list, got, err)
		}
	}
}

func TestDebianVersion(t *testing.T) {
	for version, want := range map[string]string{"1.2.0": "1.2.0", "1.2.0-rc.1": "1.2.0~rc.1", "1.2.1-0.20260102030405-abc": "1.2.1~0.20260102030405.abc"} {
		if got := debianVersion(version); got != want {
			t.Errorf("%s: %s, want %s", version, got, want)
		}
	}
}

func TestPythonVersion(t *testing.T) {
	committed := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for version, want := range map[string]string{
		"1.2.0":                      "1.2.0",
		"1.2.0-rc.1":                 "1.2.0.dev20260102030405",
		"1.2.1-0.20260102030405-abc": "1.2.1.dev20260102030405",
	} {
		if got := pythonVersion(version, committed); got != want {
			t.Errorf("%s: got %s, want %s", version, got, want)
		}
	}
}

func TestPublish_RemovesOnlyItsOwnFiles(t *testing.T) {
	out := t.TempDir()
	if err := os.WriteFile(filepath.Join(out, "notes"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"old", "new"} {
		if err := publish(out, []file{{name: name}}); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]bool{"notes": true, "old": false, "new": true, sumsFile: true} {
		if _, err := os.Stat(filepath.Join(out, name)); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
