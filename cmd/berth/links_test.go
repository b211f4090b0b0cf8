package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	codeBlock     = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	markdownLink  = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading       = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	notInAnchor   = regexp.MustCompile(`[^\pL\pN _-]`)
	pageReference = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// untrackedDirs may hold other versions of the source, or files that only root can read.
var untrackedDirs = []string{".git", ".ci/cache", ".ci/failed", ".ci/faults", "berth-faults", "out"}

// TestReadme_Links checks the relative links of the manual, and the pages that source files cite.
// It also checks that the index links to every page.
func TestReadme_Links(t *testing.T) {
	repo := os.DirFS("../..")
	for _, broken := range brokenLinks(t, repo) {
		t.Error(broken)
	}
	const index = "docs/README.md"
	links := readProse(t, repo, index)
	for _, page := range manualPages(t, repo) {
		if page != index && !strings.Contains(links, "("+strings.TrimPrefix(page, "docs/")+")") {
			t.Errorf("%s does not link to %s", index, page)
		}
	}
}

// TestBrokenLinks checks that brokenLinks finds each kind of broken link, and nothing else.
func TestBrokenLinks(t *testing.T) {
	const dir = "docs/" // keeps TestReadme_Links from reading the names below as citations
	repo := fstest.MapFS{
		"README.md":    {Data: []byte("[ok](" + dir + "a.md#the-x-flag) [bad](gone.md) [web](https://example.com)")},
		"CHANGELOG.md": {Data: []byte("[bad](#nothing)")},
		dir + "a.md":   {Data: []byte("# The `x` flag\n```sh\n# comment\nf[0](x)\n```\n[ok](../README.md) [bad](#comment)")},
		"pkg/a.go":     {Data: []byte("// See " + dir + "a.md and " + dir + "b.md.")},
		"pkg/a.proto":  {Data: []byte("// See " + dir + "a.md#y.")},
	}
	want := []string{
		"README.md: gone.md: no such file",
		"CHANGELOG.md: #nothing: no such heading",
		dir + "a.md: #comment: no such heading",
		"pkg/a.go: " + dir + "b.md: no such file",
		"pkg/a.proto: " + dir + "a.md#y: no such heading",
	}
	if got := brokenLinks(t, repo); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// brokenLinks describes each relative link in the manual, and each page cited in a Go or proto
// file, whose target does not exist in repo.
func brokenLinks(t *testing.T, repo fs.FS) []string {
	t.Helper()
	var broken []string
	check := func(source, dir, link string) {
		file, anchor, _ := strings.Cut(link, "#")
		target := source
		if file != "" {
			target = filepath.Join(dir, file)
		}
		if problem := linkProblem(t, repo, target, anchor); problem != "" {
			broken = append(broken, fmt.Sprintf("%s: %s: %s", source, link, problem))
		}
	}
	for _, page := range append([]string{"README.md", "CHANGELOG.md"}, manualPages(t, repo)...) {
		for _, m := range markdownLink.FindAllStringSubmatch(readProse(t, repo, page), -1) {
			if !strings.Contains(m[1], "://") {
				check(page, filepath.Dir(page), m[1])
			}
		}
	}
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (slices.Contains(untrackedDirs, name) || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if ext := filepath.Ext(name); d.IsDir() || ext != ".go" && ext != ".proto" {
			return nil
		}
		source, err := fs.ReadFile(repo, name)
		for _, link := range pageReference.FindAll(source, -1) {
			check(name, ".", string(link))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken
}

// linkProblem returns why a link to file and its optional anchor is broken, or "" if it works.
func linkProblem(t *testing.T, repo fs.FS, file, anchor string) string {
	t.Helper()
	if _, err := fs.Stat(repo, file); err != nil {
		return "no such file"
	}
	if anchor != "" && !hasAnchor(readProse(t, repo, file), anchor) {
		return "no such heading"
	}
	return ""
}

// manualPages returns the paths of the pages under docs.
func manualPages(t *testing.T, repo fs.FS) []string {
	t.Helper()
	pages, err := fs.Glob(repo, "docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	nested, err := fs.Glob(repo, "docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	return append(pages, nested...)
}

// readProse returns a Markdown file without its code blocks.
func readProse(t *testing.T, repo fs.FS, name string) string {
	t.Helper()
	b, err := fs.ReadFile(repo, name)
	if err != nil {
		t.Fatal(err)
	}
	return codeBlock.ReplaceAllString(string(b), "")
}

// hasAnchor reports whether GitHub derives anchor from one of the headings in markdown, or
// whether markdown keeps it because a release prints it.
func hasAnchor(markdown, anchor string) bool {
	if strings.Contains(markdown, `<a id="`+anchor+`">`) {
		return true
	}
	for _, m := range heading.FindAllStringSubmatch(markdown, -1) {
		title := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		if strings.ReplaceAll(title, " ", "-") == anchor {
			return true
		}
	}
	return false
}
