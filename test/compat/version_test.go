package compat

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/semver"
)

const (
	repository = "../.."
	binDir     = "../../.ci/cache/compat"
	treeName   = "tree"
)

// loadVersions returns the releases, oldest first, and the working tree.
func loadVersions(t *testing.T) (releases []*version, tree *version) {
	var previous *version
	for line := range strings.Lines(string(read(t, "releases.txt"))) {
		fields := strings.Fields(line)
		if len(fields) != 2 || !semver.IsValid("v"+fields[0]) {
			t.Fatalf("releases.txt: got %q, want a version and a commit", line)
		}
		name, commit := fields[0], fields[1]
		src := sourceOf(t, commit)
		previous = &version{name: name, commit: commit, src: src, bin: src + ".bin", previous: previous}
		releases = append(releases, previous)
	}
	if len(releases) == 0 {
		t.Fatal("releases.txt lists no release")
	}
	return releases, &version{name: treeName, src: abs(t, repository), bin: abs(t, filepath.Join(binDir, treeName)), previous: previous}
}

// version is a release or the working tree.
type version struct {
	name     string   // such as 0.2.0, or treeName
	commit   string   // empty for the tree
	src      string   // root of the source
	bin      string   // directory of the programs that build makes
	previous *version // nil for the first release

	checks  []string // the names of those that use this version
	exports string   // a line for each package: its import path and the file of its export data
}

// isIn reports whether a check uses v in this run.
func (v *version) isIn(check string) bool { return slices.Contains(v.checks, check) }

// atLeast reports whether v is the named release or a later version.
func (v *version) atLeast(release string) bool {
	return v.name == treeName || semver.Compare("v"+v.name, "v"+release) >= 0
}

// sinceInName matches the name of a file in testdata that needs a release, as in a.since-0.2.0.go.
var sinceInName = regexp.MustCompile(`\.since-([0-9.]+)\.\w+$`)

// files returns the files that match a pattern, except those that need a later release.
func (v *version) files(t *testing.T, pattern string) []string {
	files, err := filepath.Glob(abs(t, pattern))
	must(t, err)
	return slices.DeleteFunc(files, func(file string) bool {
		m := sinceInName.FindStringSubmatch(file)
		return m != nil && !v.atLeast(m[1])
	})
}

func (v *version) berth() string  { return filepath.Join(v.bin, "berth") }
func (v *version) client() string { return filepath.Join(v.bin, "client") }
func (v *version) probe() string  { return filepath.Join(v.bin, "probe") }

// build makes the programs, and the export data of all packages that users can import.
func (v *version) build(t *testing.T) {
	// A release's programs are built once, and again only if their inputs change.
	stamp, inputs := filepath.Join(v.bin, "inputs"), v.digestOfInputs(t)
	if built, _ := os.ReadFile(stamp); v.name == treeName || !bytes.Equal(built, inputs) {
		must(t, os.RemoveAll(stamp))
		v.buildPrograms(t)
		must(t, os.WriteFile(stamp, inputs, 0o644))
	}
	const format = `{{if and .Export (ne .Name "main")}}{{.ImportPath}} {{.Export}}{{end}}`
	for _, dir := range append([]string{"."}, nestedModules(t)...) {
		if _, err := os.Stat(filepath.Join(v.src, dir, "go.mod")); err == nil {
			v.exports += string(goTool(t, filepath.Join(v.src, dir), "list", "-export", "-f", format, "./..."))
		}
	}
}

// buildPrograms makes berth, and the other programs that this version's checks use.
func (v *version) buildPrograms(t *testing.T) {
	must(t, os.MkdirAll(v.bin, 0o755))
	v.goBuild(t, v.berth(), "./cmd/berth")
	v.goBuild(t, v.client(), v.files(t, "testdata/client/*.go")...)
	if v.isIn("flags") {
		v.goBuild(t, v.probe(), "-modfile", probeModFile(t, v), "./cmd/berth")
	}
	if v.isIn("service") || v.isIn("faultapp") {
		v.buildCounter(t)
	}
	if v.isIn("state") {
		v.buildStatePrograms(t)
	}
}

// digestOfInputs covers all that buildPrograms depends on, besides a release's own source.
func (v *version) digestOfInputs(t *testing.T) []byte {
	digest := sha256.New()
	fmt.Fprintln(digest, runtime.Version(), v.checks)
	recipes := []string{"version_test.go", "flags_test.go", "service_test.go", "state_test.go"}
	for _, pattern := range append(recipes, "testdata/*.go", "testdata/*/*.go", filepath.Join(v.src, "go.mod")) {
		for _, file := range v.files(t, pattern) {
			digest.Write(read(t, file))
		}
	}
	return digest.Sum(nil)
}

func (v *version) goBuild(t *testing.T, out string, args ...string) {
	// A release has no repository of its own, so Go would stamp it with the tree's commit.
	goTool(t, v.src, append([]string{"build", "-buildvcs=false", "-ldflags=-w", "-o", out}, args...)...)
}

func goTool(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	return output(t, exec.Command("go", append([]string{"-C", dir}, args...)...))
}

// sourceOf returns a directory with a commit's files, which build with the tree's hashicorp/raft. The
// path is the same for every clone, because it is part of the key of Go's build cache.
func sourceOf(t *testing.T, commit string) string {
	cache, err := os.UserCacheDir()
	must(t, err)
	dir := filepath.Join(cache, "berth-compat", commit[:7])
	must(t, extract(repository, commit, dir))
	output(t, exec.Command(filepath.Join(repository, ".ci/scripts/pin-raft"), dir))
	return dir
}

// extract copies a commit's files, except tests and documents, to dir, unless dir exists.
func extract(repo, commit, dir string) error {
	if err := exec.Command("git", "-C", repo, "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		return fmt.Errorf("released commit %s is not in the git history (%w); "+
			"if this is a shallow clone, run `git fetch --unshallow`", commit, err)
	}
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	b, err := exec.Command("git", "-C", repo, "archive", "--format=zip", "-0", commit,
		".", ":!*_test.go", ":!*.md").Output()
	if err != nil {
		return fmt.Errorf("git archive %s: %w", commit, err)
	}
	files, err := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		return err
	}
	partial := dir + ".partial"
	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	if err := os.CopyFS(partial, files); err != nil {
		return err
	}
	return os.Rename(partial, dir)
}
