package faultcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// Scenarios that cannot be run appear in the results and affect the exit status. The others are
// run.
func TestFaultRun_CustomBinarySkipsClockScenarios(t *testing.T) {
	var stderr bytes.Buffer
	f := runCmd{App: &cli.App{Err: &stderr}, all: true}
	all, err := f.selectScenarios(nil)
	if err != nil || len(all) != len(jepsenlite.Scenarios()) {
		t.Fatalf("selectScenarios = %d scenarios, %v; want all", len(all), err)
	}
	if rest, skipped := f.skipUnsupported(all); len(rest) != len(all) || skipped != nil || stderr.Len() > 0 {
		t.Errorf("%d of %d scenarios run, %v are skipped, output %q; want all to run silently", len(rest), len(all), skipped, &stderr)
	}
	f.customBinary, f.config.Binary = true, "./other"
	rest, skipped := f.skipUnsupported(all)
	for _, s := range all {
		runs := slices.ContainsFunc(rest, func(r jepsenlite.Scenario) bool { return r.Name == s.Name })
		cannot := slices.ContainsFunc(skipped, func(r runResult) bool { return r.Scenario == s.Name && r.Verdict == verdictUnavailable })
		if stderr := bytes.Contains(stderr.Bytes(), []byte(s.Name+": "+verdictUnavailable)); runs == s.Clocks() || cannot != s.Clocks() || stderr != s.Clocks() {
			t.Errorf("%s: uses clocks %t, runs %t, skipped %t, reported %t; want it skipped and reported only if it uses clocks", s.Name, s.Clocks(), runs, cannot, stderr)
		}
	}
	var status *cli.ExitError
	f.Printer.Out = io.Discard
	if err := f.printSummary(append(skipped, runResult{Verdict: verdictPassed})); !errors.As(err, &status) || status.Status != cli.ExitOther {
		t.Errorf("the others passed: %v, want status %d", err, cli.ExitOther)
	}
}

// If disk space is low, the directories of passed runs are removed and all others are kept.
func TestFaultRun_LowDiskRemovesPassedRuns(t *testing.T) {
	root := t.TempDir()
	f := runCmd{App: &cli.App{Err: io.Discard}}
	f.config.Root = root
	results := []runResult{{Verdict: verdictPassed}, {Verdict: verdictFailed}, {Verdict: verdictPassed}}
	for i := range results {
		results[i].Folder = filepath.Join(root, fmt.Sprint(i))
		if err := os.Mkdir(results[i].Folder, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	remaining := func() (names []string) {
		list, err := os.ReadDir(root)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list {
			names = append(names, e.Name())
		}
		return names
	}
	f.freeDiskSpace(results, 1)
	if len(remaining()) != 3 {
		t.Errorf("with enough space, %v remain, want all 3", remaining())
	}
	f.freeDiskSpace(results, 1<<62)
	if !slices.Equal(remaining(), []string{"1"}) || results[0].Folder+results[2].Folder != "" {
		t.Errorf("with low space, %v remain, results %v; want only the failed run", remaining(), results)
	}
}

// A subprocess gets --binary only if the user set it, because clock scenarios reject the flag.
func TestFaultRun_ForwardsBinaryFlagOnlyIfSet(t *testing.T) {
	for _, other := range []bool{false, true} {
		f := runCmd{App: &cli.App{}, customBinary: other}
		if got := slices.Contains(f.arguments(jepsenlite.Config{Binary: "./berth"}), "--binary"); got != other {
			t.Errorf("--binary set: %t, forwarded: %t; want the same", other, got)
		}
	}
}
