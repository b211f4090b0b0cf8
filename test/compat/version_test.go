package compat

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/mod/semver"
)

const (
	repository = "../.."
	binDir     = "../../.ci/cache/compat"
	treeName   = "tree"
)

// releases returns the version and the commit of each release, oldest first.
func releases(t *testing.T) (all []*version) {
	for line := range strings.Lines(string(read(t, "releases.txt"))) {
		fields := strings.Fields(line)
		if len(fields) != 2 || !semver.IsValid("v"+fields[0]) {
			t.Fatalf("releases.txt: got %q, want a version and a commit", line)
		}
		all = append(all, &version{name: fields[0], commit: fields[1]})
	}
	if len(all) == 0 {
		t.Fatal("releases.txt lists no release")
	}
	return all
}

// lastRelease returns that release with its source.
func lastRelease(t *testing.T) *version {
	all := releases(t)
	last := all[len(all)-1]
	last.src = sourceOf(t, last.commit)
	last.bin = last.src + ".bin"
	return last
}

func workingTree(t *testing.T) *version {
	return &version{name: treeName, src: abs(t, repository), bin: abs(t, filepath.Join(binDir, treeName))}
}

// version is a release or the working tree.
type version struct {
	name   string // such as 0.15.0, or treeName
	commit string // empty for the tree
	src    string // root of the source
	bin    string // directory of the programs that build makes
}

// glob returns the absolute paths of the files that match a pattern.
func glob(t *testing.T, pattern string) []string {
	files, err := filepath.Glob(abs(t, pattern))
	must(t, err)
	return files
}

func (v *version) berth() string  { return filepath.Join(v.bin, "berth") }
func (v *version) client() string { return filepath.Join(v.bin, "client") }
func (v *version) probe() string  { return filepath.Join(v.bin, "probe") }

// build makes the programs. Those of a release are built again only if their inputs change.
func (v *version) build(t *testing.T) {
	stamp, inputs := filepath.Join(v.bin, "inputs"), v.digestOfInputs(t)
	if built, _ := os.ReadFile(stamp); v.name != treeName && bytes.Equal(built, inputs) {
		return
	}
	must(t, os.RemoveAll(stamp))
	must(t, os.MkdirAll(v.bin, 0o755))
	goBuild(t, v.src, v.berth(), "./cmd/berth")
	goBuild(t, v.src, v.client(), glob(t, "testdata/client/*.go")...)
	v.buildProbe(t)
	v.buildCounter(t)
	v.buildStatePrograms(t)
	must(t, os.WriteFile(stamp, inputs, 0o644))
}

// digestOfInputs covers all that build depends on, besides a release's own source.
func (v *version) digestOfInputs(t *testing.T) []byte {
	digest := sha256.New()
	fmt.Fprintln(digest, runtime.Version())
	recipes := []string{"version_test.go", "flags_test.go", "service_test.go", "state_test.go"}
	for _, pattern := range append(recipes, "testdata/*/*.go", filepath.Join(v.src, "go.mod")) {
		for _, file := range glob(t, pattern) {
			digest.Write(read(t, file))
		}
	}
	return digest.Sum(nil)
}

// goBuild builds a program in the module at dir. Its flags affect only the linker, so it shares the compiled
// packages with all other builds.
func goBuild(t *testing.T, dir, out string, args ...string) {
	// A release has no repository of its own, so Go would stamp it with the tree's commit.
	goTool(t, dir, append([]string{"build", "-buildvcs=false", "-ldflags=-w", "-o", out}, args...)...)
}

func goTool(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	return output(t, exec.Command("go", append([]string{"-C", dir}, args...)...))
}

// sourceOf returns a directory with a commit's files. The path is the same for every clone, because it
// is part of the key of Go's build cache.
func sourceOf(t *testing.T, commit string) string {
	cache, err := os.UserCacheDir()
	must(t, err)
	dir := filepath.Join(cache, "berth-compat", commit[:7])
	must(t, extract(repository, commit, dir))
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
