package cli

import (
	"os"
	"regexp"
	"strings"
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

// Users install a release by its commit, so the pages must name the ones that the compatibility tests use.
func TestReleases_PagesNameTheirCommits(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var version, commit string
	for line := range strings.Lines(read("test/compat/releases.txt")) {
		version, commit, _ = strings.Cut(strings.TrimSpace(line), " ")
		if want := "| " + version + " | `" + commit + "` |"; !strings.Contains(read("CHANGELOG.md"), want) {
			t.Errorf("the changelog lacks %q", want)
		}
	}
	for page, wanted := range map[string][]string{
		"README.md":       {"release " + version},
		"docs/install.md": {"release " + version, "git checkout " + commit, "berth@" + commit, "service@" + commit},
	} {
		for _, want := range wanted {
			if !strings.Contains(read(page), want) {
				t.Errorf("%s lacks %q", page, want)
			}
		}
	}
}

func TestLastRelease(t *testing.T) {
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if want := "v" + string(regexp.MustCompile(`(?m)^\| ([0-9.]+) \|`).FindSubmatch(changelog)[1]); lastRelease != want {
		t.Errorf("lastRelease = %s, want %s as in the changelog", lastRelease, want)
	}
}
