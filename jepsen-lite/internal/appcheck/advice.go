package appcheck

// advice is the usual cause of a violation, and the section of the manual about it.
type advice struct{ cause, manual string }

const fencingSection = "docs/fencing.md#fencing-at-the-resource"

// adviceByExperiment has the advice for a lost write.
var adviceByExperiment = map[string]advice{
	"concurrent": {
		"Two requests for one key interleave, or the key moves before its writes are stored. " +
			"Run a key's load and its writes one at a time, and store each write before you acknowledge it.",
		"docs/test-your-service.md#what-a-correct-service-does",
	},
	"move": {
		"An instance keeps its copy of a key that has left, or has not stored it. Load the key again whenever its epoch changes.",
		"docs/agent.md#what-the-service-gets",
	},
	"kill": {
		"The service acknowledges or shows a write before the database has it. " +
			"Wait for the database, then change the copy in memory, and then respond.",
		"docs/test-your-service.md#what-a-correct-service-does",
	},
	"reset": {
		"A write that seemed to fail arrives late and overwrites newer ones, or the service ignores an error of the database. " +
			"If a load was held, the service has used its copy before that load had succeeded. " +
			"Check the epoch in the statement that writes. If the owner retries or keeps its epoch after an error, also check a version.",
		fencingSection,
	},
	"partition": {
		"The previous owner's write succeeds after the new owner has loaded, or its rejection is ignored. " +
			"Store the epoch before you load, check it in the statement that writes, and fail the request if no row has changed.",
		fencingSection,
	},
	"freeze": {
		"A paused owner's write succeeds after a takeover, or its rejection is ignored. " +
			"Store the epoch before or with each load, make the database reject smaller ones, and fail the request if it does.",
		fencingSection,
	},
	"deploy": {
		"The service exits or releases a key before it has stored its writes. On SIGTERM, finish the requests, save, and only then exit.",
		"docs/agent.md#shutdown",
	},
}

var duplicateAdvice = advice{
	"The service or its database client repeats an increment whose first copy also arrives. " +
		"Store the new count with a version, or turn off the retries.",
	fencingSection,
}

func adviceFor(v *Violation) advice {
	if v.Duplicate {
		return duplicateAdvice
	}
	return adviceByExperiment[v.Experiment]
}
