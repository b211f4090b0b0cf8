package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/berth/berth/jepsen-lite/runner"
)

// What was asked for and cannot be done is in the table, and the exit status says so. The others are run.
func TestFaultRun_AllWithAnotherBinary_ClocksCannotBeRun(t *testing.T) {
	var said bytes.Buffer
	f := faultRun{app: &app{err: &said}, all: true}
	all, err := f.choose(nil)
	if err != nil || len(all) != len(runner.Scenarios()) {
		t.Fatalf("%d scenarios, %v", len(all), err)
	}
	if rest, refused := f.refuse(all); len(rest) != len(all) || refused != nil || said.Len() > 0 {
		t.Errorf("%d of %d scenarios are run, and %v are not; said %s", len(rest), len(all), refused, &said)
	}
	f.other, f.config.Binary = true, "./other"
	rest, refused := f.refuse(all)
	for _, s := range all {
		runs := slices.ContainsFunc(rest, func(r runner.Scenario) bool { return r.Name == s.Name })
		cannot := slices.ContainsFunc(refused, func(r faultResult) bool { return r.Scenario == s.Name && r.Verdict == faultUnavailable })
		if said := bytes.Contains(said.Bytes(), []byte(s.Name+": "+faultUnavailable)); runs == s.Clocks() || cannot != s.Clocks() || said != s.Clocks() {
			t.Errorf("%s, about clocks: %t, is run: %t, cannot be run: %t, which is said: %t", s.Name, s.Clocks(), runs, cannot, said)
		}
	}
	var status *statusError
	f.printer.Out = io.Discard
	if err := f.conclude(append(refused, faultResult{Verdict: faultPassed})); !errors.As(err, &status) || status.status != exitOther {
		t.Errorf("the others passed: %v, want status %d", err, exitOther)
	}
}

// Who asks for days of runs gets them: folders of runs that passed make room for the next ones. Those of others stay.
func TestFaultRun_LittleRoom_PassedRunsMakeRoom(t *testing.T) {
	root := t.TempDir()
	f := faultRun{app: &app{err: io.Discard}}
	f.config.Root = root
	results := []faultResult{{Verdict: faultPassed}, {Verdict: faultFailed}, {Verdict: faultPassed}}
	for i := range results {
		results[i].Folder = filepath.Join(root, fmt.Sprint(i))
		if err := os.Mkdir(results[i].Folder, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	there := func() (names []string) {
		list, err := os.ReadDir(root)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list {
			names = append(names, e.Name())
		}
		return names
	}
	if f.makeRoom(results, 1); len(there()) != 3 {
		t.Errorf("there is room, and left are %v", there())
	}
	if f.makeRoom(results, 1<<62); !slices.Equal(there(), []string{"1"}) || results[0].Folder+results[2].Folder != "" {
		t.Errorf("there is no room, and left are %v; results %v", there(), results)
	}
}

// A run in a process of its own gets a binary only when one was named: otherwise it would be refused where the berth is built.
func TestFaultRun_Apart_NamesABinaryThatWasNamed(t *testing.T) {
	for _, other := range []bool{false, true} {
		f := faultRun{app: &app{}, other: other}
		if got := slices.Contains(f.arguments(runner.Config{Binary: "./berth"}), "--binary"); got != other {
			t.Errorf("named: %t, passed on: %t", other, got)
		}
	}
}

// A run ends its processes with a signal, and has their logs alone to tell why one did not end well.
func TestFaultProcesses_FailAfterTheSignal_SayWhy(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	noFolder := filepath.Join(os.DevNull, "histories")
	for _, process := range []string{"member", "locker", "asker"} {
		var said bytes.Buffer
		a := &app{out: io.Discard, err: &said}
		status := a.run(ctx, []string{"fault", process, "--name", "p1", "--dir", noFolder})
		if status != exitOther || !bytes.Contains(said.Bytes(), []byte(os.DevNull)) {
			t.Errorf("%s ends with status %d, and says %q", process, status, &said)
		}
	}
}
