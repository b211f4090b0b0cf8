package main

import (
	"github.com/rogpeppe/go-internal/testscript"

	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// historyScript implements `history DIR [two-owners | broken-off]`. It creates a run directory with
// a server's log and a history, which is valid unless the argument names a defect.
func historyScript(ts *testscript.TestScript, neg bool, args []string) {
	wantArgs(ts, neg, args, 1, "history DIR [two-owners | broken-off]")
	var defect string
	if len(args) > 1 {
		defect = args[1]
	}
	ts.Check(jepsenlite.WriteSampleRun(ts.MkAbs(args[0]), defect))
}
