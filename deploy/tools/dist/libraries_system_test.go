//go:build system && linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	repositoryRoot = "../../.."
	pseudoVersion  = "1.2.1-0.20260102030405-abcdef123456"
	python         = "/usr/bin/python3"
)

// releaseFile writes the release files that need no compiler, and returns the path of one.
func releaseFile(t *testing.T, pattern string) string {
	out := t.TempDir()
	files, err := portableFiles(repositoryRoot, pseudoVersion, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	if err == nil {
		err = publish(out, files)
	}
	found, _ := filepath.Glob(filepath.Join(out, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s matches %v: %v", pattern, found, err)
	}
	return found[0]
}

// cloneOfLibraries returns a git repository with the directory state, because pip builds in its source.
func cloneOfLibraries(t *testing.T) string {
	clone := t.TempDir()
	if err := os.CopyFS(filepath.Join(clone, "state"), os.DirFS(filepath.Join(repositoryRoot, "state"))); err != nil {
		t.Fatal(err)
	}
	runIn(t, clone, "git", "init", "--quiet", "--initial-branch=main")
	runIn(t, clone, "git", "add", ".")
	runIn(t, clone, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "--no-gpg-sign", "--message=test")
	return clone
}

func runIn(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v\n%s%s", args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func TestLibraries_InstallNode(t *testing.T) {
	for name, archive := range map[string]func(t *testing.T) string{
		"release": func(t *testing.T) string { return releaseFile(t, "berth-state-node-"+pseudoVersion+".tar.gz") },
		"clone": func(t *testing.T) string {
			clone := cloneOfLibraries(t)
			return filepath.Join(clone, runIn(t, clone, "npm", "pack", "--offline", "./state/node"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			project := t.TempDir()
			runIn(t, project, "npm", "install", "--prefix=.", "--offline", "--no-audit", "--no-fund", archive(t))

			for module, want := range map[string]string{"berth-state": "RetryAfter,State,StateError", "berth-state/testing": "headersFor,memory,runJobs"} {
				program := `import * as library from "` + module + `"; console.log(Object.keys(library).join())`
				if got := runIn(t, project, "node", "--input-type=module", "--eval", program); got != want {
					t.Errorf("%s has the exports %q, want %q", module, got, want)
				}
			}
			for _, declarations := range []string{"index.d.ts", "testing.d.ts"} {
				if _, err := os.Stat(filepath.Join(project, "node_modules/berth-state", declarations)); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func TestLibraries_InstallPython(t *testing.T) {
	for name, requirement := range map[string]func(t *testing.T) string{
		"release": func(t *testing.T) string { return releaseFile(t, "berth_state-1.2.1.dev20260102030405-*.whl") },
		"clone":   func(t *testing.T) string { return cloneOfLibraries(t) + "/state/python" },
		"git": func(t *testing.T) string {
			return "git+file://" + cloneOfLibraries(t) + "@main#subdirectory=state/python"
		},
	} {
		t.Run(name, func(t *testing.T) {
			project := t.TempDir()
			runIn(t, project, python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir", "--target=.", requirement(t))

			// -S hides the installed drivers, which the library must not need.
			const program = "import berth_state; print(*berth_state.__all__)"
			if got, want := runIn(t, project, python, "-S", "-c", program), "AsyncJob AsyncState Job Key Message RetryAfter State StateError with_policy"; got != want {
				t.Errorf("got the exports %q, want %q", got, want)
			}
			if _, err := os.Stat(filepath.Join(project, "berth_state/py.typed")); err != nil {
				t.Error(err)
			}
		})
	}
}
