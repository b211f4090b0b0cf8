package mutants

import "slices"

// All returns every mutant. Those that need a scenario on real processes come last.
func All() []Mutant {
	var simulated, others []Mutant
	for _, m := range slices.Concat(
		leaseMutants(), nodeMutants(), clientMutants(), stateMutants(), apiMutants(), groupMutants(),
		libraryMutants(), storageMutants(), overloadMutants(), recoveryMutants(), offerMutants(),
		agentMutants(), wakeMutants(), alarmServerMutants(), takeoverMutants(), outageMutants(),
		lookupMutants(), onceMutants(), goJobMutants(), activationMutants(), jobMutants(), revocationMutants(),
	) {
		if m.Scenario == "" {
			simulated = append(simulated, m)
		} else {
			others = append(others, m)
		}
	}
	return append(simulated, others...)
}

// The checkers that may report each kind of violation.
var (
	staleRead   = []string{"order", "linearizable", "durable", "export", "log"}
	twoOwners   = []string{"owner", "lock", "fence"}
	twoHolders  = []string{"lock", "fence"}
	wrongResult = []string{"order", "linearizable", "durable", "owner", "log", "requests"}
	divergence  = []string{"replicas", "run", "order", "linearizable", "owner", "log"}
	wrongEvents = []string{"watch"}
	lostCommit  = []string{"order", "linearizable", "durable", "replicas", "run", "lock", "owner", "terms", "positions", "fence", "log", "progress"}
	lostWrite   = []string{"run", "durable", "order", "linearizable", "log", "requests", "lock", "replicas", "positions"}
)
