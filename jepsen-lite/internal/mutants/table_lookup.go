package mutants

// lookupMutants returns the mutants whose lookups are stale while two leaders overlap.
func lookupMutants() []Mutant {
	return []Mutant{
		{
			Name: "probe-always-succeeds", About: "a term probe succeeds without a majority (P3)",
			Scenario: "split-brain", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/consensus/termprobe/tally.go", "return t.missing <= 0", "return true"}},
		},
		{
			Name: "batch-reads-local-view", About: "a batch of lookups reads the server's own state, without a read index (P1)",
			Scenario: "split-brain", Checkers: staleRead,
			patches: []patch{{"raftnode/internal/api/lookupbatch.go", "s.Backend.LookupView(ctx)", "s.Backend.Group().View(), ctx.Err()"}},
		},
	}
}
