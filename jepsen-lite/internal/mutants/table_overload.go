package mutants

// overloadMutants returns the mutants that remove a protection against overload.
func overloadMutants() []Mutant {
	const admission = "raftnode/internal/api/admission/admission.go"
	return []Mutant{
		{
			Name: "no-admission-control", About: "the leader admits every placement, however overloaded it and the members are",
			Checkers: []string{"overload"},
			patches: []patch{
				{"raftnode/internal/api/admission/owners.go", "len(backlogs) == 0", "len(backlogs) >= 0"},
				{admission, "gate.enter(ctx, client, n, wait)", "func() { _ = wait }"},
			},
		},
	}
}
