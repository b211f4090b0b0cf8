package faultapp

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestNoteUnreached_JoinsTheCellsOfOneReason(t *testing.T) {
	write := &faulttable.Row{Phase: faulttable.Write, Fate: faulttable.Late}
	load := &faulttable.Row{Phase: faulttable.Load, Fate: faulttable.Late}
	at := func(row *faulttable.Row, n int) cell {
		return cell{Row: row, statement: statement{number: n}, gate: noGate}
	}
	r := &runner{attempt: &attempt{}, unreached: []unreached{
		{at(write, 2), "because A"}, {at(write, 3), "because B"}, {at(load, 1), "because A"}, {at(write, 1), "because A"},
	}}
	r.noteUnreached()
	want := []string{
		"a statement of a write is late (statement 1, 2); a statement of a load is late (statement 1), because A",
		"a statement of a write is late (statement 3), because B",
	}
	if !slices.Equal(r.untested, want) {
		t.Errorf("got %q, want %q", r.untested, want)
	}
}

func TestLogProgress_PrintsOneLineInEachInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		r := &run{recorder: history.NewRecorder(io.Discard, history.Clock(history.Now()))}
		defer func() { _ = r.recorder.Close() }()
		r.config.Logf = func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
		a := &attempt{run: r, name: "freeze", progressAt: time.Now()}
		for done := range 5 {
			a.logProgress("%d of 5", done)
			time.Sleep(progressInterval / 2)
		}
		if len(lines) != 2 || !strings.HasSuffix(lines[0], "freeze     2 of 5") {
			t.Errorf("got %q, want lines for 2 and 4", lines)
		}
	})
}

func TestExplainWait_BlamesNoFlagInARestart(t *testing.T) {
	in := &instance{process: process{name: "app-2", args: []string{"berth", "agent", "--upstream", "127.0.0.1:0"}}, port: 1}
	if got := in.explainWait(); !strings.Contains(got, "--upstream") {
		t.Errorf("the first start: got %q, want it to name the flag", got)
	}
	in.member = "app-2"
	if got := in.explainWait(); got != "app-2 restarts" {
		t.Errorf("got %q, want a restart", got)
	}
}
