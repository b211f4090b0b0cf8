package main

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

// A new mutant must be run once. To record its seed, pass -only NAME -write with the seed file.
func TestSeedFile_MatchesMutants(t *testing.T) {
	seeds, err := readSeeds("../../internal/mutants/seeds.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants.All() {
		seed, budget := seeds[m.Name], cmp.Or(m.Seeds, mutants.SeedsDefault)
		delete(seeds, m.Name)
		tried := seedOrder(budget, 0, needsIncidents(&m))
		if m.Scenario == "" && m.Test == "" && m.Gap == "" && !slices.Contains(tried, seed) {
			t.Errorf("%s has seed %d, want one of %v", m.Name, seed, tried)
		}
	}
	for name := range seeds {
		t.Errorf("%s has a seed but is not a mutant", name)
	}
}

func TestUpdateSeeds(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seeds.json")
	if err := os.WriteFile(path, []byte(`{"stale-reads": 1, "removed": 1, "no-wait": 6, "no-stretch": 4}`), 0o600); err != nil {
		t.Fatal(err)
	}
	outcome := func(name, scenario, checker string, seed uint64) result {
		return result{Mutant: mutants.Mutant{Name: name, Scenario: scenario}, detection: detection{checker: checker, seed: seed}}
	}
	if err := updateSeeds(path, []result{
		outcome("stale-reads", simulation, "order", 2),
		outcome("no-stretch", simulation, "", 72),
		outcome("no-sync", "power-loss", "run", 1),
		outcome(control.Name, simulation, "order", 3),
	}); err != nil {
		t.Fatal(err)
	}
	const want = "{\n\t\"no-stretch\": 4,\n\t\"no-wait\": 6,\n\t\"stale-reads\": 2\n}\n"
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if _, err := readSeeds("main.go"); err == nil {
		t.Error("a file that is not a seed file was accepted")
	}
}
