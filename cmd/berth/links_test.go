package main

import (
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// repositoryURL is the prefix of an absolute link to a file of this repository.
const repositoryURL = "https://github.com/berth/berth/blob/main/"

const manualIndex = "docs/README.md"

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	keptAnchor   = regexp.MustCompile(`<a id="([^"]+)">`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
	// citation matches the path of a page, or a URL. The URL of another site may contain such a path.
	// A capital letter after "#" starts no anchor, but the title by which a test selects a section.
	citation = regexp.MustCompile(`https?://[\w./#-]*[\w/]|\bdocs/[\w/-]+\.md(#[a-z\d][\w-]*)?`)
)

// skippedPaths may hold other versions of the source, or files that only root can read.
var skippedPaths = []string{
	".git", ".ci/cache", ".ci/failed", ".ci/faults", "berth-faults", "dist", "out",
}

// generatedDirs are the names of directories that tools fill, at any depth.
var generatedDirs = []string{"node_modules", "bin", "build", "__pycache__", ".venv"}

// TestReadme_Links checks the links of all Markdown files, and the pages that any other file cites,
// such as a help text, a log message, an alert or the console. One of those files is
// test/compat/links.txt, which lists the links that the last release prints.
func TestReadme_Links(t *testing.T) {
	for _, broken := range brokenLinks(t, os.DirFS("../..")) {
		t.Error(broken)
	}
}

func TestReadme_IndexListsEveryPage(t *testing.T) {
	repo := os.DirFS("../..")
	links := readProse(t, repo, manualIndex)
	for _, page := range manualPages(t, repo) {
		if page != manualIndex && !strings.Contains(links, "("+strings.TrimPrefix(page, "docs/")+")") {
			t.Errorf("%s does not link to %s", manualIndex, page)
		}
	}
}

// A guide must explain its subject itself, so it may not send its reader to the internals.
// The guides are the pages that the index names before its reference pages.
func TestReadme_GuidesAvoidInternals(t *testing.T) {
	repo := os.DirFS("../..")
	beforeReference, _, found := strings.Cut(readProse(t, repo, manualIndex), "\n## Reference\n")
	var guides []string
	for _, link := range linksIn(beforeReference) {
		file, _, _ := strings.Cut(link, "#")
		guides = append(guides, path.Join("docs", file))
	}
	if !found || len(guides) == 0 {
		t.Fatalf("%s names no guides before the heading Reference", manualIndex)
	}
	slices.Sort(guides)
	for _, guide := range slices.Compact(guides) {
		for _, link := range linksIn(readProse(t, repo, guide)) {
			if strings.Contains(link, "internals/") {
				t.Errorf("%s links to %s", guide, link)
			}
		}
	}
}

// TestBrokenLinks checks that brokenLinks finds each kind of broken link, and nothing else.
func TestBrokenLinks(t *testing.T) {
	const dir = "docs/" // keeps TestReadme_Links from reading the names below as citations
	repo := fstest.MapFS{}
	for name, text := range map[string]string{
		"README.md":       "[ok](" + dir + "a.md#the-x-flag) [bad](gone.md) [web](https://example.com/" + dir + "x.md)",
		"CHANGELOG.md":    "[bad](#nothing)",
		"alerts.yml":      "ok: " + repositoryURL + dir + "a.md#the-x-flag\nbad: " + repositoryURL + dir + "a.md#z.",
		dir + "a.md":      "# The `x` flag\n```sh\n# comment\nf[0](x) # " + dir + "c.md\n```\n[ok](../README.md) [bad](#comment)",
		"lib/README.md":   "[ok](../" + dir + "a.md) [bad](../" + dir + "d.md) [bad](" + repositoryURL + "lib/gone.js)",
		"lib/a.js":        "throw new Error('see " + dir + "e.md, or https://example.com/" + dir + "x.md')",
		"lib/a.png":       "\x00" + dir + "x.md",
		"node_modules/.x": dir + "x.md",
		"pkg/a.go":        "// See " + dir + "a.md and " + dir + "b.md.",
		"pkg/a.proto":     "// See " + dir + "a.md#y.",
	} {
		repo[name] = &fstest.MapFile{Data: []byte(text)}
	}
	want := []string{
		"CHANGELOG.md: #nothing: no such heading",
		"README.md: gone.md: no such file",
		"alerts.yml: " + dir + "a.md#z: no such heading",
		dir + "a.md: #comment: no such heading",
		dir + "a.md: " + dir + "c.md: no such file",
		"lib/README.md: ../" + dir + "d.md: no such file",
		"lib/README.md: lib/gone.js: no such file",
		"lib/a.js: " + dir + "e.md: no such file",
		"pkg/a.go: " + dir + "b.md: no such file",
		"pkg/a.proto: " + dir + "a.md#y: no such heading",
	}
	if got := brokenLinks(t, repo); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// brokenLinks describes each link and citation in the text files of repo whose target does not exist.
func brokenLinks(t *testing.T, repo fs.FS) []string {
	t.Helper()
	var broken []string
	anchors := map[string][]string{} // by file, because many links lead to the same page
	check := func(source, dir, link string) {
		file, anchor, _ := strings.Cut(link, "#")
		target := source
		if file != "" {
			target = path.Join(dir, file)
		}
		if _, err := fs.Stat(repo, target); err != nil {
			broken = append(broken, fmt.Sprintf("%s: %s: no such file", source, link))
			return
		}
		if anchor == "" {
			return
		}
		if _, known := anchors[target]; !known {
			anchors[target] = anchorsIn(readProse(t, repo, target))
		}
		if !slices.Contains(anchors[target], anchor) {
			broken = append(broken, fmt.Sprintf("%s: %s: no such heading", source, link))
		}
	}
	for name, text := range textFiles(t, repo) {
		if path.Ext(name) == ".md" {
			for _, link := range linksIn(codeBlock.ReplaceAllString(text, "")) {
				if inRepository, ok := strings.CutPrefix(link, repositoryURL); ok {
					check(name, ".", inRepository)
				} else if !strings.Contains(link, "://") {
					check(name, path.Dir(name), link)
				}
			}
			text = markdownLink.ReplaceAllString(text, "]")
		}
		for _, link := range citationsIn(text) {
			check(name, ".", link)
		}
	}
	return broken
}

// linksIn returns the targets of the links in markdown.
func linksIn(markdown string) []string {
	var links []string
	for _, m := range markdownLink.FindAllStringSubmatch(markdown, -1) {
		links = append(links, m[1])
	}
	return links
}

// citationsIn returns the pages that text names by their path, and the files of this repository
// that it names by their URL. Each result starts at the repository's root.
func citationsIn(text string) []string {
	var links []string
	for line := range strings.Lines(text) {
		// The regular expression is slow, and few lines can match it.
		if !strings.Contains(line, "docs/") && !strings.Contains(line, repositoryURL) {
			continue
		}
		for _, link := range citation.FindAllString(line, -1) {
			link = strings.TrimPrefix(link, repositoryURL)
			if link != "" && !strings.Contains(link, "://") {
				links = append(links, link)
			}
		}
	}
	return links
}

// textFiles yields the name and the content of each text file in repo, in lexical order.
func textFiles(t *testing.T, repo fs.FS) iter.Seq2[string, string] {
	return func(yield func(name, text string) bool) {
		err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			skipped := slices.Contains(skippedPaths, name)
			if d.IsDir() && (skipped || slices.Contains(generatedDirs, d.Name())) {
				return fs.SkipDir
			}
			if skipped || !d.Type().IsRegular() {
				return nil
			}
			content, err := fs.ReadFile(repo, name)
			if err != nil || slices.Contains(content, 0) {
				return err
			}
			if !yield(name, string(content)) {
				return fs.SkipAll
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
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

// anchorsIn returns the anchors that GitHub derives from the headings in markdown, and those that
// markdown keeps because a release prints them.
func anchorsIn(markdown string) []string {
	var anchors []string
	for _, m := range keptAnchor.FindAllStringSubmatch(markdown, -1) {
		anchors = append(anchors, m[1])
	}
	for _, m := range heading.FindAllStringSubmatch(markdown, -1) {
		title := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		anchors = append(anchors, strings.ReplaceAll(title, " ", "-"))
	}
	return anchors
}
