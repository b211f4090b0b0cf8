package compat

import (
	"archive/zip"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/berth/berth"

func TestCompat(t *testing.T) {
	root := abs(t, "../..")
	cache := filepath.Join(root, ".ci", "cache", "compat")
	tree := &version{name: "tree", src: root, bin: filepath.Join(cache, "tree.bin")}
	var releases []*version
	for _, commit := range strings.Fields(string(read(t, "releases.txt"))) {
		src := filepath.Join(cache, commit)
		must(t, extract(root, commit, src))
		releases = append(releases, &version{name: commit, src: src, bin: src + ".bin"})
	}
	if len(releases) == 0 {
		t.Fatal("releases.txt lists no commit")
	}
	// Build everything first, so that the compiler does not starve clusters that hold leases.
	var builds sync.WaitGroup
	for _, v := range append(releases, tree) {
		builds.Go(func() { t.Run("build/"+v.name, v.build) })
	}
	builds.Wait()
	if t.Failed() {
		return
	}
	for _, release := range releases {
		for name, check := range map[string]func(t *testing.T, release, tree *version){
			"api": checkAPI, "proto": checkProto, "flags": checkFlags, "output": checkOutput,
			"data": checkData, "upgrade": checkUpgrade, "roles": checkRoles,
		} {
			t.Run(name+"@"+release.name, func(t *testing.T) {
				t.Parallel()
				check(t, release, tree)
			})
		}
	}
}

// version is a release or the working tree.
type version struct {
	name string
	src  string // root of the source
	bin  string // directory of the programs that build makes

	exports string // a line for each package: its import path and the file of its export data
}

func (v *version) berth() string  { return filepath.Join(v.bin, "berth") }
func (v *version) client() string { return filepath.Join(v.bin, "client") }
func (v *version) probe() string  { return filepath.Join(v.bin, "probe") }

// build makes berth, testdata/client with this version's library, the flag probe, and the export
// data of all packages.
func (v *version) build(t *testing.T) {
	must(t, os.MkdirAll(v.bin, 0o755))
	client, err := filepath.Glob(abs(t, "testdata/client/*.go"))
	must(t, err)
	v.goBuild(t, v.berth(), "./cmd/berth")
	v.goBuild(t, v.client(), client...)
	v.goBuild(t, v.probe(), "-modfile", probeModFile(t, v), "./cmd/berth")
	const format = `{{if and .Export (ne .Name "main")}}{{.ImportPath}} {{.Export}}{{end}}`
	v.exports = string(v.goTool(t, "list", "-export", "-f", format, "./..."))
}

func (v *version) goBuild(t *testing.T, out string, args ...string) {
	// A release has no repository of its own, so Go would stamp it with the tree's commit.
	v.goTool(t, append([]string{"build", "-buildvcs=false", "-ldflags=-w", "-o", out}, args...)...)
}

func (v *version) goTool(t *testing.T, args ...string) []byte {
	t.Helper()
	return output(t, exec.Command("go", append([]string{"-C", v.src}, args...)...))
}

// extract copies a commit's files to dir, unless dir exists. The path is the same in every run,
// because it is part of the key of Go's build cache. Tests and documents are left out, so that
// tools that search the tree do not find them twice.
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

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func abs(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

// output runs a command that must succeed, and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	b, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, &stderr)
	}
	return b
}
