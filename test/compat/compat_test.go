package compat

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

const module = "github.com/berth/berth"

// checks compare the last release with the tree. doc.go describes them.
var checks = map[string]func(t *testing.T, release, tree *version){
	"api":       checkAPI,
	"proto":     checkProto,
	"flags":     checkFlags,
	"output":    checkOutput,
	"chart":     checkChart,
	"libraries": checkLibraries,
	"jobs":      checkFrozenJobs,

	"upgrade":    checkUpgrade,
	"agent":      checkAgent,
	"service":    checkService,
	"peers":      checkPeers,
	"files":      checkFiles,
	"records":    checkRecords,
	"revocation": checkRevocation,
}

func TestCompat(t *testing.T) {
	intended = loadBreaks(t)
	release, tree := lastRelease(t), workingTree(t)
	// Build everything first, so that the compiler does not starve clusters that hold leases.
	// One version at a time, or each would compile the dependencies that they share.
	for _, v := range []*version{release, tree} {
		t.Run("build/"+v.name, v.build)
	}
	if t.Failed() {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(checks)) {
		t.Run(name, func(t *testing.T) {
			if name != "api" { // it compiles too
				t.Parallel()
			}
			checks[name](t, release, tree)
			for _, entry := range intended.unmatched(name) {
				t.Errorf("%s: %q matches no difference", breaksFile, entry)
			}
		})
	}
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
