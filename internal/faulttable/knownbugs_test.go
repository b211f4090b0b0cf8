package faulttable_test

import (
	"slices"
	"testing"

	table "github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/internal/faulttable/knownbugs"
)

// shapeModels has the shapes of the known bugs. The form of a key makes no difference to the model.
var shapeModels = map[string]store{
	"autocommit":    unversioned,
	"escaped":       unversioned,
	"bigint":        unversioned,
	"transaction":   unversioned.with(transactions, everywhere),
	"prepared":      unversioned.with(transactions, everywhere),
	"version":       {twoStatements: everywhere},
	"resend":        {twoStatements: everywhere, resends: everywhere},
	"hook":          {twoStatements: everywhere, hooks: everywhere, savesNoVersion: deactivate},
	knownbugs.Tally: {},
}

// bugModels has the traits that each known bug adds to its shape.
var bugModels = map[string]store{
	"no-queue":              {noLock: write}, // see modelOf
	"read-unlocked":         {noLock: read},
	"commit-ignored":        {errorIgnored: write},
	"repeat-change":         {reloadsOnError: write, reloadsOnRejection: write},
	"repeat-first-change":   {reloadsOnError: firstWrite, reloadsOnRejection: firstWrite},
	"no-fence":              {noCheck: write},
	"stop-only":             {}, // see modelOf
	"claim-resets-version":  {resetsVersion: everywhere},
	"resend-assumed":        {rejectionIgnored: write},
	"first-resend-assumed":  {rejectionIgnored: firstWrite},
	"create-error-ignored":  {errorIgnored: firstWrite},
	"first-write-unfenced":  {noEpoch: firstWrite},
	"later-write-unfenced":  {noEpoch: laterWrite},
	"blank-copy":            {emptyOnError: everywhere},
	"read-during-load":      {noLock: read, placeholder: everywhere},
	"strict-claim":          {strictClaim: everywhere},
	"old-copy-after-error":  {oldOnError: read},
	"create-overwrites":     {createErases: everywhere},
	"load-saves":            {loadSavesUnchecked: everywhere},
	"read-saves":            {savesUnchecked: read},
	"hook-unfenced":         {hooks: everywhere, savesUnchecked: deactivate},
	"load-before-claim":     {claimAfterLoad: everywhere},
	"read-skips-new-key":    {noClaimOfNewKey: read},
	"retry-unchecked":       {retriesUnchecked: write},
	"first-retry-unchecked": {retriesUnchecked: firstWrite},
}

// withoutModel says why the model cannot express a known bug.
var withoutModel = map[string]string{
	"waiter-skips-load": "a task does not know whether it has waited for the lock",
	"conflict-ignored":  "it needs the previous value as its version: a number would match again after one conflict",
	"exists-assumed":    "an instance does not remember a write that has failed",
}

func modelOf(b knownbugs.Bug) store {
	s := shapeModels[b.Shape]
	for t, in := range bugModels[b.Name] {
		s[t] |= in
	}
	switch b.Name {
	case "stop-only":
		s[endsEpoch] = 0
	case "no-queue":
		s[hooks] = everywhere // the real bug keeps the lock during a load, which a hook does too
	case "strict-claim":
		s[twoStatements] = 0
	}
	return s
}

func TestKnownBugs_CoverEachRow(t *testing.T) {
	for _, row := range table.Rows {
		if !slices.ContainsFunc(knownbugs.All, func(b knownbugs.Bug) bool { return b.Fault == knownbugs.FaultOf(row) }) {
			t.Errorf("%s in %s has no bug", row, row.Experiment)
		}
	}
}

// TestCells in test/database/faultapp requires the same rows of the real runner, so the two cannot drift apart.
func TestModel_PredictsTheKnownBugs(t *testing.T) {
	for _, b := range knownbugs.All {
		if withoutModel[b.Name] != "" {
			continue
		}
		s := modelOf(b)
		rows := table.Of(b.Experiment)
		switch first := slices.IndexFunc(rows, survey(&s).fails); {
		case first < 0:
			t.Errorf("%s in %s passes, want it to fail in %v", b.Name, b.Shape, b.Fault)
		case knownbugs.FaultOf(rows[first]) != b.Fault:
			t.Errorf("%s in %s fails in %q, want %v", b.Name, b.Shape, rows[first], b.Fault)
		}
	}
}
