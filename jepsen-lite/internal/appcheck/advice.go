package appcheck

import "github.com/berth/berth/internal/faulttable"

// advice is the usual cause of a violation, and the section of the manual about it.
type advice struct{ cause, manual string }

const rulesSection = "docs/fencing.md#rules-for-your-own-store"

// adviceByExperiment has the advice for a write that was lost outside the table of faults.
var adviceByExperiment = map[string]advice{
	"concurrent": {
		"Two requests for one key interleave, or the key moves before its writes are stored. " +
			"Run a key's load and its writes one at a time, and store each write before you acknowledge it.",
		rulesSection,
	},
	"move": {
		"An instance keeps its copy or a cache of a key that has left, or has not stored it. " +
			"Load the key again whenever its epoch changes, in reads and in writes.",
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

var duplicateAdvice = advice{
	"The service or its database client repeats an increment whose first copy also arrives. " +
		"Store the new count with a version, and do not repeat the change after an error.",
	rulesSection,
}

// adviceFor takes the advice from the fault in the story, if that has one.
func adviceFor(v *Violation) advice {
	if v.Duplicate {
		return duplicateAdvice
	}
	for _, line := range v.Story {
		if row := faulttable.ForStep(line.Text); row != nil {
			return advice{row.Advice, rulesSection}
		}
	}
	if a, ok := adviceByExperiment[v.Experiment]; ok {
		return a
	}
	return generalAdvice
}
