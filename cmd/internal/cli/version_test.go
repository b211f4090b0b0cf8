package cli

import (
	"os"
	"regexp"
	"testing"
)

func TestVersionOf(t *testing.T) {
	for recorded, want := range map[string]string{
		"(devel)":                                  lastRelease + "+devel",
		"v0.0.0-20260102030405-4c176b4f12ab":       lastRelease + "+4c176b4f12ab",
		"v0.0.0-20260102030405-4c176b4f12ab+dirty": lastRelease + "+4c176b4f12ab.dirty",
		"v1.2.0": "v1.2.0",
	} {
		if got := versionOf(recorded); got != want {
			t.Errorf("versionOf(%q) = %q, want %q", recorded, got, want)
		}
	}
}

func TestLastRelease(t *testing.T) {
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := "v" + string(regexp.MustCompile(`(?m)^## ([0-9.]+)`).FindSubmatch(changelog)[1]); lastRelease != want {
		t.Errorf("lastRelease = %s, want %s as in the changelog", lastRelease, want)
	}
}
