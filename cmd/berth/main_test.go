package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/internal/underrace"
)

// executable is the berth that the tests run. undetected is the same without the race detector.
var executable, undetected string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		dir, err := scratch.New("", "berth-test") // also cleans up after test runs that were killed
		if err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(dir) }()
		executable = filepath.Join(dir, "berth")
		undetected = filepath.Join(dir, "undetected")
		if err := errors.Join(proctest.Install(executable, underrace.On), proctest.Install(undetected, false)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		// No test may reach the cluster of the developer's current context.
		if err := os.Setenv("XDG_CONFIG_HOME", filepath.Join(dir, "config")); err != nil {
			panic(err)
		}
		return scratch.Tests(m) // avoids failures caused by a stalling disk
	}())
}

// stopClusters stops the clusters that a script left running with `berth dev --detach`, in any
// directory.
func stopClusters(e *testscript.Env) {
	var dirs []string
	err := filepath.WalkDir(e.WorkDir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "cluster.json" {
			dirs = append(dirs, filepath.Dir(path))
		}
		return nil // skip unreadable directories
	})
	for _, dir := range dirs {
		_, failed := localcluster.Stop(dir)
		err = errors.Join(err, failed)
	}
	if err != nil {
		e.T().Log(err)
	}
}

// TestScripts runs the command-line sessions in testdata/script. script_test.go defines the
// commands that they use in addition to testscript's.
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
			return underrace.On, nil
		},
		Setup: func(e *testscript.Env) error {
			e.Setenv("XDG_DATA_HOME", filepath.Join(e.WorkDir, "xdg"))
			e.Setenv("XDG_CONFIG_HOME", filepath.Join(e.WorkDir, "config"))
			e.Setenv("UNDETECTED", undetected)
			e.Setenv("PATH", filepath.Dir(executable)+string(os.PathListSeparator)+os.Getenv("PATH"))
			// A script's servers contact their peers even after berth dev stop, so $PORT stays
			// reserved until the script ends.
			ports, err := freeport.Take(portsPerScript)
			if err != nil {
				return err
			}
			e.Setenv("PORT", strconv.Itoa(ports.First))
			e.Defer(ports.Close)
			e.Defer(func() { stopClusters(e) })
			return nil
		},
	})
}
