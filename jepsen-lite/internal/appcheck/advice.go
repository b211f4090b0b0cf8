package appcheck

import (
	"slices"
	"strings"

	"github.com/berth/berth/internal/faulttable"
)

// These steps of a story are no faults. Histories have their texts, so that their advice depends on them.
const (
	StepOwns  = " owns the key"     // follows an instance
	StepMoves = "the key moves to " // precedes an instance
	StepReads = "6 reads start at once"
)

// advice is the usual cause of a violation, and the section of the manual about it.
type advice struct{ cause, manual string }

const rulesSection = "docs/fencing.md#rules-for-your-own-store"

// adviceByExperiment has the advice for a write that was lost outside the table of faults.
var adviceByExperiment = map[string]advice{
	"concurrent": {
		"Two requests for one key interleave, also in two worker processes, or the key moves before its writes are stored. " +
			"Run one worker process, run a key's load and its writes one at a time, and store each write before you acknowledge it.",
		rulesSection,
	},
	"move": {
		"An instance keeps its copy or a cache of a key that has left, or has not stored it. " +
			"Load the key again whenever its epoch changes, in reads and in writes. " +
			"Check that each write reaches the database: an ORM may not notice a change inside a JSON column.",
		"docs/agent.md#what-the-service-gets",
	},
	"kill": {
		"The service acknowledges or shows a write before the database has it. " +
			"Wait for the database, then change the copy in memory, and then respond.",
		rulesSection,
	},
	"deploy": {
		"The service exits or releases a key before it has stored its writes. On SIGTERM, finish the requests, save, and only then exit.",
		"docs/agent.md#shutdown",
	},
}

// generalAdvice is for a key whose story names no fault, as in the history of an earlier release.
var generalAdvice = advice{
	"A write arrives late and overwrites newer ones, or the service ignores an error of the database. " +
		"Store the epoch before you load, check it and a version in the statement that writes, and fail the request if no row has changed.",
	rulesSection,
}

// workersAdvice is for a key that has stayed at its owner, and has met no fault.
var workersAdvice = advice{
	"Each of several worker processes has its own copy, or the service responds before a read can see the write. " +
		"Run one worker process for each instance, and respond only after the commit.",
	rulesSection,
}

var duplicateAdvice = advice{
	"The service or its database client repeats a change whose first copy also arrives. " +
		"Store the new value with a version, and do not repeat the change after an error.",
	rulesSection,
}

// adviceFor takes the advice from what has happened to the key. The experiment comes last, because its
// preparations also write, move and read.
func adviceFor(v *Violation) advice {
	if v.Duplicate {
		return duplicateAdvice
	}
	var events []string // the steps after the key got its first owner
	for _, line := range v.Story {
		if row := faulttable.ForStep(line.Text); row != nil {
			return advice{row.Advice, rulesSection}
		}
		if line.Kind == kindStep && !strings.HasSuffix(line.Text, StepOwns) {
			events = append(events, line.Text)
		}
	}
	hasOnly := func(step string) bool {
		return len(events) > 0 && !slices.ContainsFunc(events, func(text string) bool { return !strings.HasPrefix(text, step) })
	}
	switch {
	case hasOnly(StepReads):
		return workersAdvice
	case hasOnly(StepMoves):
		return adviceByExperiment["move"]
	}
	if a, ok := adviceByExperiment[v.Experiment]; ok {
		return a
	}
	return generalAdvice
}
