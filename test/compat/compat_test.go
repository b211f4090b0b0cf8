package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

const module = "github.com/berth/berth"

// checks compare a release with the tree.
var checks = []struct {
	name  string
	since string // the first release that has what the check covers
	run   func(t *testing.T, release, tree *version)
}{
	{"api", "0.1.0", checkAPI},
	{"proto", "0.1.0", checkProto},
	{"flags", "0.1.0", checkFlags},
	{"output", "0.1.0", checkOutput},
	{"data", "0.1.0", checkData},
	{"upgrade", "0.1.0", checkUpgrade},
	{"roles", "0.1.0", checkRoles},
	{"cordon", "0.1.0", checkCordon},
	{"pipeline", "0.2.0", checkPipeline},
	{"chart", "0.2.0", checkChart},
	{"agent", "0.3.0", checkAgent},
	{"files", "0.3.0", checkFiles},
	{"rendering", "0.3.0", checkRendering},
	{"records", "0.4.0", checkRecords},
	{"revocation", "0.4.0", checkRevocation},
	{"service", firstServiceRelease, checkService},
	{"state", firstServiceRelease, checkState},
	{"peers", "0.6.0", checkPeers},
	{"faultapp", "0.9.0", checkFaultApp},
	{"events", "0.10.0", checkEvents},
	{"libraries", "0.12.0", checkLibraries},
}

// slowChecks run clusters or many commands. Only TEST_LONG runs them for the releases in the middle.
var slowChecks = []string{
	"flags", "output", "upgrade", "roles", "cordon", "pipeline", "chart", "agent", "rendering",
	"revocation", "service", "peers", "faultapp", "events", "libraries",
}

func isLong() bool { return os.Getenv("TEST_LONG") != "" }

// selectChecks returns the names of the checks that compare a release with the tree.
func selectChecks(release *version, isLast bool) (names []string) {
	for _, check := range checks {
		inTheMiddle := release.name != check.since && !isLast
		leftOut := inTheMiddle && slices.Contains(slowChecks, check.name) && !isLong()
		if release.atLeast(check.since) && !leftOut {
			names = append(names, check.name)
		}
	}
	return names
}

func TestCompat(t *testing.T) {
	releases, tree := loadVersions(t)
	for _, release := range releases {
		release.checks = selectChecks(release, release == tree.previous)
	}
	tree.checks = tree.previous.checks
	// Build everything first, so that the compiler does not starve clusters that hold leases.
	// One version at a time, or each would compile the dependencies that they share.
	for _, v := range append(releases, tree) {
		t.Run("build/"+v.name, v.build)
	}
	if t.Failed() {
		return
	}
	// These two have real time limits, so they run before the others load the machine.
	t.Run("routers", func(t *testing.T) { checkRouters(t, tree.previous, tree) })
	t.Run("behavior", func(t *testing.T) { checkBehavior(t, releases, tree) })
	t.Run("strict", func(t *testing.T) {
		t.Parallel()
		checkStrict(t, tree)
	})
	for _, release := range releases {
		for _, check := range checks {
			if release.isIn(check.name) {
				t.Run(check.name+"@"+release.name, func(t *testing.T) {
					t.Parallel()
					check.run(t, release, tree)
				})
			}
		}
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
