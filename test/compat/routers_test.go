package compat

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var externalTest = regexp.MustCompile(`(?m)^package \w+_test$`)

// movedPackages updates the imports of internal packages, whose paths no release promises.
var movedPackages = strings.NewReplacer(`"`+module+`/internal/relay"`, `relay "`+module+`/internal/httpproxy"`)

// checkRouters runs the release's own external tests of the routers against the tree. The tree's
// copies of those tests may have been edited to accept a change.
func checkRouters(t *testing.T, release, tree *version) {
	packages := []string{
		"./lookupclient/httproute/", "./lookupclient/grpcroute/",
		// Since 0.10.0, most of those tests are here.
		"./lookupclient/internal/integration/httproute/", "./lookupclient/internal/integration/grpcroute/",
	}
	git := func(args ...string) []byte {
		return output(t, exec.Command("git", append([]string{"-C", repository}, args...)...))
	}
	replace := map[string]string{}
	for _, dir := range packages {
		for _, file := range tree.files(t, filepath.Join(tree.src, dir, "*_test.go")) {
			replace[file] = "" // hides it
		}
		copies := t.TempDir()
		for file := range strings.FieldsSeq(string(git("ls-tree", "--name-only", release.commit, dir))) {
			if source := git("show", release.commit+":"+file); externalTest.Match(source) {
				path := filepath.Join(copies, filepath.Base(file))
				must(t, os.WriteFile(path, []byte(movedPackages.Replace(string(source))), 0o600))
				replace[filepath.Join(tree.src, file)] = path
			}
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must(t, err)
	path := filepath.Join(t.TempDir(), "overlay.json")
	must(t, os.WriteFile(path, overlay, 0o600))
	args := []string{"-C", tree.src, "test", "-count=1", "-vet=off", "-v", "-overlay", path}
	args = append(args, packages...)
	log, err := exec.Command("go", args...).CombinedOutput()
	if passed := bytes.Count(log, []byte("--- PASS")); err != nil || passed < 30 {
		t.Errorf("got %v and %d passed tests, want no error and at least 30:\n%s", err, passed, log)
	}
}
