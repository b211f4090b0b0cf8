package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/internal/scratch"
)

// binary is the berth that the scripts run: the real one, in processes of its own. It is built like the tests; undetected is the one that users
// run.
var binary, undetected string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		dir, err := scratch.New("", "berth-test") // ends what was left of tests that were killed
		if err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(dir) }()
		binary = filepath.Join(dir, "berth")
		undetected = binary
		builds := map[string][]string{binary: buildFlags}
		if buildFlags != nil {
			undetected = filepath.Join(dir, "undetected")
			builds[undetected] = nil
		}
		for path, flags := range builds {
			build := exec.Command("go", append(append([]string{"build"}, flags...), "-o", path, ".")...)
			if out, err := build.CombinedOutput(); err != nil {
				fmt.Fprintf(os.Stderr, "go build: %v\n%s", err, out)
				return 1
			}
		}
		return scratch.Tests(m) // a disk that stalls is not what they are about
	}())
}

// stopClusters stops what a script left running: clusters of `berth dev --detach` outlive it, wherever it put them.
func stopClusters(e *testscript.Env) {
	var dirs []string
	err := filepath.WalkDir(e.WorkDir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "cluster.json" {
			dirs = append(dirs, filepath.Dir(path))
		}
		return nil // what cannot be read has none
	})
	for _, dir := range dirs {
		_, failed := localcluster.Stop(dir)
		err = errors.Join(err, failed)
	}
	if err != nil {
		e.T().Log(err)
	}
}

// TestScripts runs testdata/script/*.txtar: what a person or a script types, and what they get. The commands that the
// scripts have beside those of testscript are in script_test.go.
func TestScripts(t *testing.T) {
	runScripts(t, "testdata/script")
}

func runScripts(t *testing.T, dir string) {
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		Cmds:                scriptCommands,
		Condition: func(name string) (bool, error) {
			if name != "race" {
				return false, fmt.Errorf("there is no condition %q", name)
			}
			return buildFlags != nil, nil
		},
		Setup: func(e *testscript.Env) error {
			e.Setenv("XDG_DATA_HOME", filepath.Join(e.WorkDir, "xdg"))
			e.Setenv("UNDETECTED", undetected)
			e.Setenv("PATH", filepath.Dir(binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
			e.Defer(func() { stopClusters(e) })
			return nil
		},
	})
}
