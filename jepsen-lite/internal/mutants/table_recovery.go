package mutants

// recoveryMutants returns the mutants whose reaction to a failure outlasts it.
func recoveryMutants() []Mutant {
	return []Mutant{
		{
			Name: "backoff-outlasts-outage", About: "the crash backoff grows to minutes, also while a database is down for all members",
			Checkers: []string{"recovery"},
			patches: []patch{
				{"fsm/crashes.go", "backoff = min(backoff, placement.ShortBlockMs)", ""},
				{"raftnode/internal/leader/isolation/backoffs.go", "len(loads) == sharedAfter", "len(loads) > sharedAfter"},
			},
		},
	}
}
